// SPDX-License-Identifier: Apache-2.0
//
// The protocol versions, ciphers and key exchange groups of a TLS context. The defaults only narrow or reorder what the
// system's OpenSSL configuration allows.
#pragma once

#include <openssl/ssl.h>

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/tls/default_ciphers.h"
#include "keyway/tls/x509.hpp"

namespace keyway::tls {

using ContextPtr = std::unique_ptr<SSL_CTX, Deleter<SSL_CTX_free>>;
using SessionPtr = std::unique_ptr<SSL, Deleter<SSL_free>>;

inline void RaiseMinVersion(SSL_CTX* context, int version) {
  if (SSL_CTX_get_min_proto_version(context) < version) SSL_CTX_set_min_proto_version(context, version);
}

// Returns the security level of the system's configuration, for ChainRules.
inline int ReadSystemSecurityLevel() {
  const ContextPtr context(SSL_CTX_new(TLS_method()));
  return context == nullptr ? 0 : SSL_CTX_get_security_level(context.get());
}

// Requires TLS 1.2 or newer, and keeps only those of the system's TLS 1.2 ciphers that etcd enables by default.
inline void ApplyDefaultProtocol(SSL_CTX* context) {
  std::string kept;
  const STACK_OF(SSL_CIPHER)* const allowed = SSL_CTX_get_ciphers(context);
  for (int i = 0; i < sk_SSL_CIPHER_num(allowed); ++i) {
    const char* const name = SSL_CIPHER_get_name(sk_SSL_CIPHER_value(allowed, i));
    if (kw_is_default_cipher(name)) kept.append(name).append(":");
  }
  RaiseMinVersion(context, TLS1_2_VERSION);
  // If nothing is kept, the call reports an error, but leaves the context without TLS 1.2 ciphers all the same.
  if (SSL_CTX_set_cipher_list(context, kept.c_str()) != 1) ERR_clear_error();
}

// An entry of a cipher list that disables TLS 1.3.
inline constexpr std::string_view kWithoutTls13 = "!TLSv1.3";

// Returns OpenSSL's name for a TLS 1.2 cipher that is given by its IANA name, and `name` itself otherwise.
inline std::string OpenSslCipherName(const std::string& name) {
  if (!name.starts_with("TLS_")) return name;
  for (const std::string& standard : {name, name + "_SHA256"}) {  // Go omits the suffix of two names.
    const std::string_view found = OPENSSL_cipher_name(standard.c_str());
    if (found != "(NONE)") return std::string(found);
  }
  return name;
}

// `list` mixes TLS 1.2 names of OpenSSL and TLS 1.3 suites ("TLS_..."); a group without a name keeps
// its ciphers. False: `*error` holds the name that is not known.
inline bool SetCiphers(SSL_CTX* context, std::string_view list, std::string* error) {
  std::string old_names, suites;
  for (size_t at = 0; at < list.size();) {
    const size_t end = std::min(list.find(':', at), list.size());
    const std::string name = OpenSslCipherName(std::string(list.substr(at, end - at)));
    at = end + 1;
    if (name.empty()) continue;
    if (name == kWithoutTls13) {
      SSL_CTX_set_max_proto_version(context, TLS1_2_VERSION);
      continue;
    }
    const bool is_suite = name.rfind("TLS_", 0) == 0;
    const int known = is_suite ? SSL_CTX_set_ciphersuites(context, name.c_str())
                               : SSL_CTX_set_cipher_list(context, name.c_str());
    if (known != 1) {
      ERR_clear_error();
      *error = "\"" + name + "\" is not a cipher that OpenSSL knows";
      return false;
    }
    std::string& group = is_suite ? suites : old_names;
    group += (group.empty() ? "" : ":") + name;
  }
  if (!suites.empty()) SSL_CTX_set_ciphersuites(context, suites.c_str());
  if (!old_names.empty()) SSL_CTX_set_cipher_list(context, old_names.c_str());
  return true;
}

namespace detail {

// The code points of IANA's registry. The groups from kFirstPostQuantumGroup on use ML-KEM.
inline constexpr int kGroupP256 = 0x0017, kGroupX25519 = 0x001d, kFirstPostQuantumGroup = 0x0200;

// Returns the 16-bit numbers of an extension of the ClientHello, which follow a length of `length_bytes`.
inline std::vector<int> ReadHelloList(SSL* ssl, unsigned int extension, size_t length_bytes) {
  const unsigned char* at = nullptr;
  size_t size = 0;
  std::vector<int> list;
  if (SSL_client_hello_get0_ext(ssl, extension, &at, &size) != 1) return list;
  for (size_t i = length_bytes; i + 1 < size; i += 2) list.push_back(at[i] << 8 | at[i + 1]);
  return list;
}

// Returns the groups that the system allows, in its order. OpenSSL has no getter for them, so they are read from the
// ClientHello of a new context.
inline std::vector<int> ReadSystemGroups() {
  std::vector<int> groups;
  const ContextPtr context(SSL_CTX_new(TLS_method()));
  if (context == nullptr) return groups;
  const auto read_groups = [](SSL* ssl, int*, void* out) {
    *static_cast<std::vector<int>*>(out) = ReadHelloList(ssl, TLSEXT_TYPE_supported_groups, 2);
    return SSL_CLIENT_HELLO_RETRY;
  };
  SSL_CTX_set_client_hello_cb(context.get(), read_groups, &groups);
  const SessionPtr client(SSL_new(context.get())), server(SSL_new(context.get()));
  BIO *client_end = nullptr, *server_end = nullptr;
  if (client != nullptr && server != nullptr && BIO_new_bio_pair(&client_end, 0, &server_end, 0) == 1) {
    SSL_set_bio(client.get(), client_end, client_end);
    SSL_set_bio(server.get(), server_end, server_end);
    SSL_connect(client.get());
    SSL_accept(server.get());
  }
  ERR_clear_error();
  return groups;
}

// Returns the groups to which a TLS 1.3 handshake is narrowed. Returns nothing, so that OpenSSL's choice stands, if both ends
// have a post-quantum group, or no fast one.
inline std::vector<int> ChooseFastGroups(const std::vector<int>& allowed, const std::vector<int>& offered) {
  const auto is_common = [&](int group) {
    return std::ranges::count(allowed, group) != 0 && std::ranges::count(offered, group) != 0;
  };
  std::vector<int> fast;
  if (std::ranges::none_of(allowed,
                           [&](int group) { return group >= kFirstPostQuantumGroup && is_common(group); })) {
    for (const int group : {kGroupX25519, kGroupP256}) {
      if (is_common(group)) fast.push_back(group);
    }
  }
  return fast;
}

inline int NarrowGroups(SSL* ssl, int*, void* allowed) {
  // In TLS 1.2, the server's order applies anyway, and the groups also restrict the curves of certificates.
  const long max_version = SSL_get_max_proto_version(ssl);
  if ((max_version != 0 && max_version < TLS1_3_VERSION) || (SSL_get_options(ssl) & SSL_OP_NO_TLSv1_3) != 0 ||
      std::ranges::count(ReadHelloList(ssl, TLSEXT_TYPE_supported_versions, 1), TLS1_3_VERSION) == 0) {
    return SSL_CLIENT_HELLO_SUCCESS;
  }
  std::vector<int> groups = ChooseFastGroups(*static_cast<const std::vector<int>*>(allowed),
                                             ReadHelloList(ssl, TLSEXT_TYPE_supported_groups, 2));
  for (int& group : groups) group = group == kGroupX25519 ? NID_X25519 : NID_X9_62_prime256v1;
  if (!groups.empty() && SSL_set1_groups(ssl, groups.data(), static_cast<long>(groups.size())) != 1)
    ERR_clear_error();
  return SSL_CLIENT_HELLO_SUCCESS;
}

}  // namespace detail

// A key exchange on P-384 or P-521 costs a server about 50 times as much as one on X25519, and OpenSSL before 3.5 takes the
// client's first choice. This makes the server ask for X25519 or P-256 where both the system and the client allow that.
inline void PreferFastGroups(SSL_CTX* context) {
  static std::vector<int> allowed = detail::ReadSystemGroups();
  SSL_CTX_set_client_hello_cb(context, &detail::NarrowGroups, &allowed);
}

}  // namespace keyway::tls
