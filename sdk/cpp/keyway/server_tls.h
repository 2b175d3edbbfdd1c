/* SPDX-License-Identifier: Apache-2.0
 *
 * The OpenSSL calls behind keyway/client_port.h. The system's libssl is loaded at run time, and only by a port that serves
 * TLS, so a plugin builds without OpenSSL's headers and libraries. The settings are those of keyway/tls.hpp, which is for
 * plugins that link OpenSSL. The Rust crate has the same logic in tls.rs. */
#ifndef KEYWAY_SERVER_TLS_H
#define KEYWAY_SERVER_TLS_H
/* NOLINTBEGIN(modernize-*,google-readability-casting,bugprone-macro-parentheses): this header is also C. */

#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "keyway/authenticator.h"
#include "keyway/tls/default_ciphers.h"

/* clang-format off */
#define KW_OPENSSL_FUNCTIONS(F) \
  F(int, BIO_free, (void *)) \
  F(void *, BIO_new_mem_buf, (const void *, int)) \
  F(void, ERR_clear_error, (void)) \
  F(unsigned long, ERR_peek_last_error, (void)) \
  F(const char *, ERR_reason_error_string, (unsigned long)) \
  F(void, EVP_PKEY_free, (void *)) \
  F(const char *, OPENSSL_cipher_name, (const char *)) \
  F(int, OPENSSL_sk_num, (const void *)) \
  F(void *, OPENSSL_sk_value, (const void *, int)) \
  F(void *, PEM_read_bio_PrivateKey, (void *, void *, void *, const void *)) \
  F(void *, PEM_read_bio_X509, (void *, void *, void *, void *)) \
  F(const char *, SSL_CIPHER_get_name, (const void *)) \
  F(long, SSL_CTX_ctrl, (void *, int, long, void *)) \
  F(void, SSL_CTX_free, (void *)) \
  F(void *, SSL_CTX_get_cert_store, (const void *)) \
  F(void *, SSL_CTX_get_ciphers, (const void *)) \
  F(void *, SSL_CTX_new, (const void *)) \
  F(int, SSL_CTX_set_cipher_list, (void *, const char *)) \
  F(int, SSL_CTX_set_ciphersuites, (void *, const char *)) \
  F(int, SSL_CTX_set_num_tickets, (void *, size_t)) \
  F(uint64_t, SSL_CTX_set_options, (void *, uint64_t)) \
  F(void, SSL_CTX_set_verify, (void *, int, void *)) \
  F(int, SSL_CTX_use_PrivateKey, (void *, void *)) \
  F(int, SSL_CTX_use_certificate, (void *, void *)) \
  F(int, SSL_accept, (void *)) \
  F(void, SSL_free, (void *)) \
  F(void *, SSL_get1_peer_certificate, (const void *)) \
  F(int, SSL_get_error, (const void *, int)) \
  F(void *, SSL_get_peer_cert_chain, (const void *)) \
  F(void *, SSL_new, (void *)) \
  F(int, SSL_read, (void *, void *, int)) \
  F(int, SSL_set_fd, (void *, int)) \
  F(int, SSL_shutdown, (void *)) \
  F(int, SSL_write, (void *, const void *, int)) \
  F(const void *, TLS_server_method, (void)) \
  F(int, X509_STORE_add_cert, (void *, void *)) \
  F(int, X509_STORE_set_flags, (void *, unsigned long)) \
  F(void, X509_free, (void *)) \
  F(int, i2d_X509, (const void *, uint8_t **))
/* clang-format on */

typedef struct kw_openssl {
#define KW_DECLARE_(result, name, parameters) result(*p_##name) parameters;
  KW_OPENSSL_FUNCTIONS(KW_DECLARE_)
#undef KW_DECLARE_
} kw_openssl;

/* These values are part of OpenSSL's ABI. */
enum {
  KW_SSL_ERROR_WANT_READ = 2,
  KW_SSL_ERROR_WANT_WRITE = 3,
  KW_SSL_CTRL_MODE = 33,
  KW_SSL_CTRL_SET_SESS_CACHE_MODE = 44,
  KW_SSL_CTRL_CHAIN_CERT = 89,
  KW_SSL_CTRL_SET_MIN_PROTO_VERSION = 123,
  KW_SSL_CTRL_SET_MAX_PROTO_VERSION = 124,
  KW_SSL_CTRL_GET_MIN_PROTO_VERSION = 130,
  KW_SSL_VERSION_1_2 = 0x303,
  KW_SSL_VERSION_1_3 = 0x304,
  KW_SSL_VERIFY_PEER = 1,
  KW_SSL_VERIFY_FAIL_IF_NO_PEER_CERT = 2,
  KW_X509_V_FLAG_PARTIAL_CHAIN = 0x80000,
  /* NO_AUTO_CHAIN and RELEASE_BUFFERS. */
  KW_SSL_MODES = 0x8 | 0x10,
  /* IGNORE_UNEXPECTED_EOF, NO_TICKET, NO_COMPRESSION, CIPHER_SERVER_PREFERENCE and NO_RENEGOTIATION. */
  KW_SSL_OPTIONS = 1 << 7 | 1 << 14 | 1 << 17 | 1 << 22 | 1 << 30
};

static inline int kw_openssl_find_(void *library, const char *name, void *out) {
  void *function = dlsym(library, name);
  if (function == NULL && strcmp(name, "SSL_get1_peer_certificate") == 0)
    function = dlsym(library, "SSL_get_peer_certificate"); /* This is its name in OpenSSL 1.1.1. */
  memcpy(out, (const void *)&function, sizeof function);
  return function != NULL;
}

/* Returns whether a usable libssl was found. It stays loaded until the process exits. */
static inline int kw_openssl_load(kw_openssl *out) {
  const char *const names[] = {"libssl.so.3", "libssl.so.4", "libssl.so.1.1"};
  for (size_t i = 0; i < sizeof names / sizeof *names; ++i) {
    void *const library = dlopen(names[i], RTLD_NOW | RTLD_LOCAL);
    if (library == NULL) continue;
    int is_complete = 1;
#define KW_FIND_(result, name, parameters) \
  is_complete &= kw_openssl_find_(library, #name, (void *)&out->p_##name);
    KW_OPENSSL_FUNCTIONS(KW_FIND_)
#undef KW_FIND_
    if (is_complete) return 1;
  }
  return 0;
}

/* Returns the reason for this thread's latest failure, or NULL, and clears it. */
static inline const char *kw_openssl_take_error(const kw_openssl *ssl) {
  const unsigned long code = ssl->p_ERR_peek_last_error();
  ssl->p_ERR_clear_error();
  return code == 0 ? NULL : ssl->p_ERR_reason_error_string(code);
}

/* Adds the certificates of `pem` as trust anchors, or else as the server's own chain. Returns whether it succeeded. */
static inline int kw_openssl_add_certificates_(const kw_openssl *ssl, void *context, kw_slice pem,
                                               int are_roots) {
  void *const bio = ssl->p_BIO_new_mem_buf(pem.ptr, (int)pem.len);
  int count = 0, is_ok = bio != NULL;
  for (; is_ok; ++count) {
    void *const certificate = ssl->p_PEM_read_bio_X509(bio, NULL, NULL, NULL);
    if (certificate == NULL) break;
    if (are_roots) {
      is_ok = ssl->p_X509_STORE_add_cert(ssl->p_SSL_CTX_get_cert_store(context), certificate) == 1;
    } else if (count == 0) {
      is_ok = ssl->p_SSL_CTX_use_certificate(context, certificate) == 1;
    } else {
      is_ok = ssl->p_SSL_CTX_ctrl(context, KW_SSL_CTRL_CHAIN_CERT, 1, certificate) == 1;
    }
    ssl->p_X509_free(certificate);
  }
  ssl->p_BIO_free(bio);
  return is_ok && count != 0;
}

static inline int kw_openssl_use_key_(const kw_openssl *ssl, void *context, kw_slice pem) {
  void *const bio = ssl->p_BIO_new_mem_buf(pem.ptr, (int)pem.len);
  /* The empty password keeps OpenSSL from prompting on a terminal. */
  void *const key = bio == NULL ? NULL : ssl->p_PEM_read_bio_PrivateKey(bio, NULL, NULL, "");
  const int is_ok = key != NULL && ssl->p_SSL_CTX_use_PrivateKey(context, key) == 1;
  ssl->p_EVP_PKEY_free(key);
  ssl->p_BIO_free(bio);
  return is_ok;
}

/* Keeps only those of the system's TLS 1.2 ciphers that are enabled by default. */
static inline void kw_openssl_use_default_ciphers_(const kw_openssl *ssl, void *context) {
  char kept[512] = "";
  const void *const allowed = ssl->p_SSL_CTX_get_ciphers(context);
  for (int i = 0; i < ssl->p_OPENSSL_sk_num(allowed); ++i) {
    const char *const name = ssl->p_SSL_CIPHER_get_name(ssl->p_OPENSSL_sk_value(allowed, i));
    const size_t used = strlen(kept);
    if (kw_is_default_cipher(name)) snprintf(kept + used, sizeof kept - used, "%s:", name);
  }
  if (ssl->p_SSL_CTX_set_cipher_list(context, kept) != 1) ssl->p_ERR_clear_error();
}

/* `list` mixes ciphers of TLS 1.2, by OpenSSL's or IANA's name, with suites of TLS 1.3. A group without a name keeps
 * its default. */
static inline int kw_openssl_set_ciphers_(const kw_openssl *ssl, void *context, kw_slice list) {
  char groups[2][4096] = {"", ""}; /* TLS 1.2 and TLS 1.3. */
  for (size_t at = 0, end = 0; at < list.len; at = end + 1) {
    char given[128], suffixed[sizeof given + 8];
    for (end = at; end < list.len && list.ptr[end] != ':';) ++end;
    if (end == at) continue;
    snprintf(given, sizeof given, "%.*s", (int)(end - at), (const char *)list.ptr + at);
    if (strcmp(given, "!TLSv1.3") == 0) {
      ssl->p_SSL_CTX_ctrl(context, KW_SSL_CTRL_SET_MAX_PROTO_VERSION, KW_SSL_VERSION_1_2, NULL);
      continue;
    }
    snprintf(suffixed, sizeof suffixed, "%s_SHA256", given); /* Go omits the suffix of two names. */
    const char *name = ssl->p_OPENSSL_cipher_name(given);
    if (strcmp(name, "(NONE)") == 0) name = ssl->p_OPENSSL_cipher_name(suffixed);
    if (strcmp(name, "(NONE)") == 0) name = given;
    char *const group = groups[strncmp(name, "TLS_", 4) == 0];
    const size_t used = strlen(group), free_bytes = sizeof groups[0] - used;
    if ((size_t)snprintf(group + used, free_bytes, "%s%s", used == 0 ? "" : ":", name) >= free_bytes)
      return 0;
  }
  return (groups[0][0] == '\0' || ssl->p_SSL_CTX_set_cipher_list(context, groups[0]) == 1) &&
         (groups[1][0] == '\0' || ssl->p_SSL_CTX_set_ciphersuites(context, groups[1]) == 1);
}

/* Returns a server's SSL_CTX, or NULL. The handshake verifies a client's chain against the roots. Revocations and allow
 * lists are left to identify(). Sessions are never resumed, because that would skip both checks. */
static inline void *kw_openssl_new_context(const kw_openssl *ssl, const kw_tls *material) {
  void *const context = ssl->p_SSL_CTX_new(ssl->p_TLS_server_method());
  if (context == NULL) return NULL;
  const int is_1_3 = material->min_version.len == 3 && memcmp(material->min_version.ptr, "1.3", 3) == 0;
  const long version = is_1_3 ? KW_SSL_VERSION_1_3 : KW_SSL_VERSION_1_2;
  if (ssl->p_SSL_CTX_ctrl(context, KW_SSL_CTRL_GET_MIN_PROTO_VERSION, 0, NULL) < version)
    ssl->p_SSL_CTX_ctrl(context, KW_SSL_CTRL_SET_MIN_PROTO_VERSION, version, NULL);
  kw_openssl_use_default_ciphers_(ssl, context);
  ssl->p_SSL_CTX_ctrl(context, KW_SSL_CTRL_MODE, KW_SSL_MODES, NULL);
  ssl->p_SSL_CTX_ctrl(context, KW_SSL_CTRL_SET_SESS_CACHE_MODE, 0, NULL);
  ssl->p_SSL_CTX_set_options(context, KW_SSL_OPTIONS);
  ssl->p_SSL_CTX_set_num_tickets(context, 0);
  int is_ok = kw_openssl_set_ciphers_(ssl, context, material->ciphers) &&
              kw_openssl_add_certificates_(ssl, context, material->chain, 0) &&
              kw_openssl_use_key_(ssl, context, material->key);
  const int is_required = (material->flags & KW_TLS_REQUIRE_PEER_CERTIFICATE) != 0;
  if (is_ok && (is_required || material->roots.len != 0)) {
    is_ok = kw_openssl_add_certificates_(ssl, context, material->roots, 1);
    ssl->p_X509_STORE_set_flags(ssl->p_SSL_CTX_get_cert_store(context), KW_X509_V_FLAG_PARTIAL_CHAIN);
    ssl->p_SSL_CTX_set_verify(
        context, KW_SSL_VERIFY_PEER | (is_required ? KW_SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0), NULL);
  }
  if (is_ok) return context;
  ssl->p_SSL_CTX_free(context);
  return NULL;
}

/* The client's certificates in DER: the leaf, followed by the rest of its chain. */
typedef struct kw_peer_certificates {
  uint8_t *der; /* The owner frees it. */
  size_t leaf_bytes, bytes;
} kw_peer_certificates;

static inline int kw_openssl_append_der_(const kw_openssl *ssl, const void *certificate,
                                         kw_peer_certificates *out) {
  const int bytes = ssl->p_i2d_X509(certificate, NULL);
  uint8_t *const grown = bytes <= 0 ? NULL : (uint8_t *)realloc(out->der, out->bytes + (size_t)bytes);
  if (grown == NULL) return 0;
  uint8_t *end = grown + out->bytes;
  out->der = grown;
  out->bytes += (size_t)bytes;
  return ssl->p_i2d_X509(certificate, &end) == bytes;
}

/* Fills `out`, which must be zero and stays so if the client has no certificate. Returns 0 if memory is short. */
static inline int kw_openssl_read_certificates(const kw_openssl *ssl, const void *session,
                                               kw_peer_certificates *out) {
  const int chain_length_max = 100;
  void *const leaf = ssl->p_SSL_get1_peer_certificate(session);
  if (leaf == NULL) return 1;
  int is_ok = kw_openssl_append_der_(ssl, leaf, out);
  ssl->p_X509_free(leaf);
  out->leaf_bytes = out->bytes;
  const void *const chain = ssl->p_SSL_get_peer_cert_chain(session);
  for (int i = 0; is_ok && i < ssl->p_OPENSSL_sk_num(chain) && i < chain_length_max; ++i)
    is_ok = kw_openssl_append_der_(ssl, ssl->p_OPENSSL_sk_value(chain, i), out);
  return is_ok;
}

/* NOLINTEND(modernize-*,google-readability-casting,bugprone-macro-parentheses) */
#endif /* KEYWAY_SERVER_TLS_H */
