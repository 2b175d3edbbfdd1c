// SPDX-License-Identifier: Apache-2.0
//
// TLS on OpenSSL for plugins that carry connections: contexts from the material of keyway.identity/1,
// names of certificates, and one vocabulary for the reasons of a refusal. For plugins that link
// OpenSSL; nothing else of the SDK includes it.
//
// What every context has: TLS 1.2 or newer, no renegotiation, no compression. No session is resumed: a
// resumed handshake would skip the check of a certificate that was revoked meanwhile, and the clients
// of this system keep their connections for hours.
#pragma once

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <cstdint>
#include <initializer_list>
#include <iterator>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "keyway/authenticator.h"
#include "keyway/slice.hpp"

namespace keyway::tls {

template <auto kFree>
struct Deleter {
  template <typename T>
  void operator()(T* object) const {
    kFree(object);
  }
};
using BioPtr = std::unique_ptr<BIO, Deleter<BIO_free>>;
using X509Ptr = std::unique_ptr<X509, Deleter<X509_free>>;
using CrlPtr = std::unique_ptr<X509_CRL, Deleter<X509_CRL_free>>;
using KeyPtr = std::unique_ptr<EVP_PKEY, Deleter<EVP_PKEY_free>>;
using StorePtr = std::unique_ptr<X509_STORE, Deleter<X509_STORE_free>>;
using ContextPtr = std::unique_ptr<SSL_CTX, Deleter<SSL_CTX_free>>;
using SessionPtr = std::unique_ptr<SSL, Deleter<SSL_free>>;
using GeneralNamesPtr = std::unique_ptr<GENERAL_NAMES, Deleter<GENERAL_NAMES_free>>;

// The time that the other end gets to complete its TLS handshake, as in etcd.
inline constexpr uint64_t kHandshakeTimeoutNs = 10'000'000'000;

// ---- reasons ------------------------------------------------------------------------------------

// Why a connection was refused. The names stand in logs and metrics, and before the first colon of an
// authenticator's error text.
enum class Refusal {
  kExpired,
  kNotYetValid,
  kUnknownAuthority,
  kRevoked,
  kNameMismatch,
  kNoCertificate,
  kNoIdentity,
  kBadCertificate,
  kRefusedRemotely,
  kNotTls,
  kTimeout,
  kOther
};
inline constexpr const char* kRefusalNames[] = {
    "expired",     "not_yet_valid",   "unknown_ca",       "revoked", "name_mismatch", "no_certificate",
    "no_identity", "bad_certificate", "refused_remotely", "not_tls", "timeout",       "other"};
inline constexpr size_t kRefusalCount = std::size(kRefusalNames);
static_assert(kRefusalCount == static_cast<size_t>(Refusal::kOther) + 1);

inline const char* Name(Refusal refusal) { return kRefusalNames[static_cast<size_t>(refusal)]; }

// Of a text such as "revoked: certificate ...".
inline Refusal RefusalOfText(std::string_view text) {
  const std::string_view word = text.substr(0, text.find(':'));
  for (size_t i = 0; i < kRefusalCount; ++i) {
    if (word == kRefusalNames[i]) return static_cast<Refusal>(i);
  }
  return Refusal::kOther;
}

// Of an X509_V_ERR_ code.
inline Refusal RefusalOfVerify(long code) {
  switch (code) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
      return Refusal::kExpired;
    case X509_V_ERR_CERT_NOT_YET_VALID:
      return Refusal::kNotYetValid;
    case X509_V_ERR_CERT_REVOKED:
      return Refusal::kRevoked;
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
    case X509_V_ERR_CERT_UNTRUSTED:
      return Refusal::kUnknownAuthority;
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
      return Refusal::kNameMismatch;
    default:
      return Refusal::kBadCertificate;
  }
}

// Returns the subject's CN in UTF-8, or an empty string. Of several CNs the last one counts, as in Go.
inline std::string CommonNameOf(X509* certificate) {
  const X509_NAME* const subject = X509_get_subject_name(certificate);
  int last = -1;
  for (int at = -1; (at = X509_NAME_get_index_by_NID(subject, NID_commonName, at)) >= 0;) last = at;
  if (last < 0) return "";
  unsigned char* text = nullptr;
  const int bytes = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
  if (bytes < 0) return "";
  std::string name(reinterpret_cast<char*>(text), static_cast<size_t>(bytes));
  OPENSSL_free(text);
  return name;
}

// "certificate CN=alice, serial 1A"
inline std::string Describe(X509* certificate) {
  if (certificate == nullptr) return "no certificate";
  const std::string name = CommonNameOf(certificate).substr(0, 127);
  std::string text = "certificate ";
  text += name.empty() ? "without a CN" : "CN=" + name;
  BIGNUM* const number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(certificate), nullptr);
  char* const hex = number == nullptr ? nullptr : BN_bn2hex(number);
  if (hex != nullptr) text += std::string(", serial ") + hex;
  OPENSSL_free(hex);
  BN_free(number);
  for (char& c : text) {
    if (static_cast<unsigned char>(c) < 0x20) c = '?';
  }
  return text;
}

inline std::string LastError() {
  char text[160] = "no detail";
  const unsigned long code = ERR_peek_last_error();
  if (code != 0) {
    const char* const reason = ERR_reason_error_string(code);
    if (reason != nullptr) {
      ERR_clear_error();
      return reason;
    }
    ERR_error_string_n(code, text, sizeof text);
  }
  ERR_clear_error();
  return text;
}

struct Failure {
  Refusal refusal = Refusal::kOther;
  std::string text;
};

// Why the last call on `ssl` failed. Empties OpenSSL's queue of errors.
inline Failure FailureOf(SSL* ssl) {
  const unsigned long code = ERR_peek_last_error();
  const int reason = ERR_GET_LIB(code) == ERR_LIB_SSL ? ERR_GET_REASON(code) : 0;
  const long verified = SSL_get_verify_result(ssl);
  Failure failure;
  if (verified != X509_V_OK && SSL_is_init_finished(ssl) == 0) {
    failure.refusal = RefusalOfVerify(verified);
    ERR_clear_error();
    failure.text = X509_verify_cert_error_string(verified);
    return failure;
  }
  failure.text = LastError();
  if (reason == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE) {
    failure.refusal = Refusal::kNoCertificate;
  } else if (reason >= SSL_AD_REASON_OFFSET) {
    failure.refusal = Refusal::kRefusedRemotely;
    failure.text = "the other side answered: " + failure.text;
  } else if (reason == SSL_R_HTTP_REQUEST || reason == SSL_R_WRONG_VERSION_NUMBER ||
             reason == SSL_R_HTTPS_PROXY_REQUEST || reason == SSL_R_PACKET_LENGTH_TOO_LONG ||
             reason == SSL_R_BAD_PACKET_LENGTH) {
    failure.refusal = Refusal::kNotTls;
  } else if (reason == SSL_R_UNEXPECTED_EOF_WHILE_READING && SSL_get_state(ssl) == TLS_ST_CW_CLNT_HELLO) {
    failure.text =
        "the other side closed the connection during the TLS handshake; it may be listening on http://";
  }
  return failure;
}

// ---- PEM ----------------------------------------------------------------------------------------

inline BioPtr Memory(kw_slice bytes) {
  return BioPtr(BIO_new_mem_buf(bytes.ptr, static_cast<int>(bytes.len)));
}

// For keys: a password is never asked for on a terminal.
inline int NoPassword(char*, int, int, void*) { return -1; }

// All certificates of a bundle, each handed to `take`; the count, or -1 if `take` refused one.
template <typename Take>
int ForEachCertificate(kw_slice pem, Take take) {
  const BioPtr bio = Memory(pem);
  int count = 0;
  while (X509* const next = PEM_read_bio_X509(bio.get(), nullptr, nullptr, nullptr)) {
    if (!take(X509Ptr(next))) return -1;
    ++count;
  }
  return count;
}

// ---- names ----------------------------------------------------------------------------------------

// Returns the address in 16 bytes, with IPv4 mapped into IPv6. Returns an empty string if `host` is a name.
inline std::string IpBytesOf(std::string_view host) {
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  const std::string text(host.substr(0, host.find('%')));
  std::string bytes(16, '\0');
  if (inet_pton(AF_INET6, text.c_str(), bytes.data()) == 1) return bytes;
  bytes.replace(0, 12, std::string(10, '\0') + "\xff\xff");
  return inet_pton(AF_INET, text.c_str(), &bytes[12]) == 1 ? bytes : "";
}

inline bool IsIpAddress(const std::string& host) { return !IpBytesOf(host).empty(); }

inline std::string_view BytesOf(const ASN1_STRING* text) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(text)),
          static_cast<size_t>(ASN1_STRING_length(text))};
}

// Calls `test` with the bytes of each SAN of `type` (GEN_DNS, GEN_URI or GEN_IPADD) until it returns true.
template <typename Test>
bool AnyAlternativeName(X509* certificate, int type, Test test) {
  const GeneralNamesPtr names(
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)));
  for (int i = 0; names != nullptr && i < sk_GENERAL_NAME_num(names.get()); ++i) {
    int found = 0;
    const void* const value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names.get(), i), &found);
    if (found == type && test(BytesOf(static_cast<const ASN1_STRING*>(value)))) return true;
  }
  return false;
}

// Compares a DNS SAN with a host name. Case and a trailing dot are ignored. "*." matches exactly one label.
inline bool MatchesDnsName(std::string_view pattern, std::string_view host) {
  if (pattern.ends_with('.')) pattern.remove_suffix(1);
  if (host.ends_with('.')) host.remove_suffix(1);
  if (pattern.starts_with("*.")) {
    const size_t dot = host.find('.');
    if (dot == 0 || dot == std::string_view::npos) return false;
    pattern.remove_prefix(1);
    host.remove_prefix(dot);
  }
  const auto lower = [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; };
  return !host.empty() && std::ranges::equal(pattern, host, {}, lower, lower);
}

// Returns whether a SAN of the certificate matches `host`, by the rules of Go's VerifyHostname.
inline bool MatchesHost(X509* certificate, std::string_view host) {
  const std::string ip = IpBytesOf(host);
  if (ip.empty()) {
    return AnyAlternativeName(certificate, GEN_DNS,
                              [&](std::string_view name) { return MatchesDnsName(name, host); });
  }
  return AnyAlternativeName(certificate, GEN_IPADD, [&](std::string_view bytes) {
    return ip == (bytes.size() == 4 ? std::string(10, '\0') + "\xff\xff" : "") + std::string(bytes);
  });
}

// ---- verification ---------------------------------------------------------------------------------

// Returns whether a CRL in the store revokes a certificate of the verified chain.
//
// OpenSSL's own check is not used: it consults one CRL for each issuer, and skips or rejects CRLs because of their
// dates, scope or the issuer's key usage. Here every CRL that the issuer signed counts, also after its next update.
// A CA without a CRL revokes nothing.
inline bool IsChainRevoked(X509_STORE_CTX* context) {
  STACK_OF(X509)* const chain = X509_STORE_CTX_get0_chain(context);
  const int length = sk_X509_num(chain);
  bool is_revoked = false;
  ERR_set_mark();
  for (int i = 0; i < length && !is_revoked; ++i) {
    X509* const certificate = sk_X509_value(chain, i);
    STACK_OF(X509_CRL)* const lists = X509_STORE_CTX_get1_crls(context, X509_get_issuer_name(certificate));
    for (int j = 0; j < sk_X509_CRL_num(lists) && !is_revoked; ++j) {
      X509_CRL* const list = sk_X509_CRL_value(lists, j);
      X509_REVOKED* entry = nullptr;
      // Successive CAs often share a name, so the signature decides. The issuer of the trust anchor is not known.
      is_revoked = X509_CRL_get0_by_cert(list, &entry, certificate) == 1 &&
                   (i + 1 < length ? X509_CRL_verify(list, X509_get0_pubkey(sk_X509_value(chain, i + 1))) == 1
                                   : X509_self_signed(certificate, 1) != 1 ||
                                         X509_CRL_verify(list, X509_get0_pubkey(certificate)) == 1);
    }
    sk_X509_CRL_pop_free(lists, X509_CRL_free);
  }
  ERR_pop_to_mark();
  return is_revoked;
}

// Returns whether the certificate may be used for `usage`, XKU_SSL_SERVER or XKU_SSL_CLIENT. As in Go, only the
// extended key usage counts, and anyExtendedKeyUsage or a missing extension allows everything.
inline bool AllowsUsage(X509* certificate, uint32_t usage) {
  return (X509_get_extended_key_usage(certificate) & (usage | XKU_ANYEKU)) != 0;
}

// Returns whether the time of the verification lies in the certificate's validity period.
inline bool IsWithinValidity(const X509_VERIFY_PARAM* parameters, const X509* certificate) {
#if OPENSSL_VERSION_MAJOR >= 4
  int error = 0;
  return X509_check_certificate_times(parameters, certificate, &error) == 1;
#else
  const ASN1_TIME* const begin = X509_get0_notBefore(certificate);
  return X509_cmp_timeframe(parameters, begin, X509_get0_notAfter(certificate)) == 0;
#endif
}

// Returns whether a valid and unrestricted CA of the store has signed the leaf. OpenSSL takes a leaf with the subject
// of its CA and no authority key identifier for self-signed, and does not look for the CA.
inline bool IsSignedByNamesake(X509_STORE_CTX* context) {
  constexpr int kSignatureBitsMin = 112;
  X509* const leaf = X509_STORE_CTX_get0_cert(context);
  int bits = 0;
  if (X509_get_signature_info(leaf, nullptr, nullptr, &bits, nullptr) != 1 || bits < kSignatureBitsMin)
    return false;
  const X509_VERIFY_PARAM* const parameters = X509_STORE_CTX_get0_param(context);
  ERR_set_mark();
  STACK_OF(X509)* const candidates = X509_STORE_CTX_get1_certs(context, X509_get_issuer_name(leaf));
  bool is_signed = false;
  for (int i = 0; i < sk_X509_num(candidates) && !is_signed; ++i) {
    X509* const issuer = sk_X509_value(candidates, i);
    is_signed =
        X509_check_ca(issuer) != 0 && X509_get_ext_by_NID(issuer, NID_name_constraints, -1) < 0 &&
        (X509_get_extension_flags(issuer) & (EXFLAG_XKUSAGE | EXFLAG_CRITICAL)) == 0 &&
        IsWithinValidity(parameters, issuer) && X509_verify(leaf, X509_get0_pubkey(issuer)) == 1;
  }
  sk_X509_pop_free(candidates, X509_free);
  ERR_pop_to_mark();
  return is_signed;
}

// A verify callback that accepts the host name forms and subjects that Go accepts and OpenSSL does not.
inline int VerifyCallback(int is_ok, X509_STORE_CTX* context) {
  if (is_ok == 1) return 1;
  const int error = X509_STORE_CTX_get_error(context);
  X509_VERIFY_PARAM* const expected = X509_STORE_CTX_get0_param(context);
  X509* const leaf = X509_STORE_CTX_get0_cert(context);
  bool is_accepted = false;
  if (error == X509_V_ERR_HOSTNAME_MISMATCH) {
    const char* const host = X509_VERIFY_PARAM_get0_host(expected, 0);
    is_accepted = host != nullptr && MatchesHost(leaf, host);
  } else if (error == X509_V_ERR_IP_ADDRESS_MISMATCH) {
    char* const ip = X509_VERIFY_PARAM_get1_ip_asc(expected);
    is_accepted = ip != nullptr && MatchesHost(leaf, ip);
    OPENSSL_free(ip);
  } else if (error == X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT) {
    is_accepted = IsSignedByNamesake(context);
  }
  if (is_accepted) X509_STORE_CTX_set_error(context, X509_V_OK);
  return is_accepted ? 1 : 0;
}

// VerifyCallback for a verification with a purpose, which AllowsUsage() decides instead of OpenSSL.
template <uint32_t kUsage>
int VerifyCallbackFor(int is_ok, X509_STORE_CTX* context) {
  if (is_ok == 1 || X509_STORE_CTX_get_error(context) != X509_V_ERR_INVALID_PURPOSE) {
    return VerifyCallback(is_ok, context);
  }
  if (!AllowsUsage(X509_STORE_CTX_get_current_cert(context), kUsage)) return 0;
  X509_STORE_CTX_set_error(context, X509_V_OK);
  return 1;
}

// Roots and revocation lists. Every certificate of the bundle is an anchor, as in Go.
inline bool FillStore(X509_STORE* store, kw_slice roots, kw_slice lists, std::string* error) {
  ERR_clear_error();
  const int count = ForEachCertificate(
      roots, [&](X509Ptr certificate) { return X509_STORE_add_cert(store, certificate.get()) == 1; });
  if (count <= 0) {
    *error = "roots: " + (count == 0 ? std::string("no certificate") : LastError());
    return false;
  }
  X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
  // A CN is not a host name, so the DNS name constraints of a CA do not apply to it.
  X509_VERIFY_PARAM_set_hostflags(X509_STORE_get0_param(store), X509_CHECK_FLAG_NEVER_CHECK_SUBJECT);
  if (lists.len == 0) {
    ERR_clear_error();
    return true;
  }
  const BioPtr bio = Memory(lists);
  size_t list_count = 0;
  while (X509_CRL* const next = PEM_read_bio_X509_CRL(bio.get(), nullptr, nullptr, nullptr)) {
    const CrlPtr list(next);
    if (X509_STORE_add_crl(store, next) != 1) {
      *error = "revocation list: " + LastError();
      return false;
    }
    ++list_count;
  }
  ERR_clear_error();
  if (list_count == 0) {
    *error = "revocation list: no CRL found";
    return false;
  }
  X509_STORE_set_check_revocation(store, [](X509_STORE_CTX* context) {
    if (!IsChainRevoked(context)) return 1;
    X509_STORE_CTX_set_error(context, X509_V_ERR_CERT_REVOKED);
    return 0;
  });
  return true;
}

// ---- contexts -------------------------------------------------------------------------------------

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
// its default. False: `*error` holds the name that is not known.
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

inline bool SetChain(SSL_CTX* context, kw_slice pem) {
  bool is_leaf = true;
  const int count = ForEachCertificate(pem, [&](X509Ptr certificate) {
    if (std::exchange(is_leaf, false)) return SSL_CTX_use_certificate(context, certificate.get()) == 1;
    return SSL_CTX_add0_chain_cert(context, certificate.get()) == 1 &&
           (static_cast<void>(certificate.release()), true);
  });
  return count > 0;
}

// Whether a list of 16 bit numbers, as extensions of a client's hello have them, names one of `wanted`.
inline bool HelloNames(SSL* ssl, unsigned int extension, size_t prefix_bytes,
                       std::initializer_list<int> wanted) {
  const unsigned char* at = nullptr;
  size_t size = 0;
  if (SSL_client_hello_get0_ext(ssl, extension, &at, &size) != 1) return false;
  for (size_t i = prefix_bytes; i + 1 < size; i += 2) {
    if (std::find(wanted.begin(), wanted.end(), at[i] << 8 | at[i + 1]) != wanted.end()) return true;
  }
  return false;
}

// A key exchange on P-384 or P-521 costs the server some 50 times one on X25519 (2.6 ms), and the client's
// first choice decides: so who also knows a fast group gets only those. TLS 1.2 has the server's order, and
// there the groups bind the curves of certificates too.
inline int OfferFastGroups(SSL* ssl, int*, void*) {
  if (HelloNames(ssl, TLSEXT_TYPE_supported_versions, 1, {TLS1_3_VERSION}) &&
      HelloNames(ssl, TLSEXT_TYPE_supported_groups, 2, {0x001d, 0x0017})) {
    // Where the system forbids X25519, this fails and the system's groups stay.
    if (SSL_set1_groups_list(ssl, "X25519:P-256") != 1) ERR_clear_error();
  }
  return SSL_CLIENT_HELLO_SUCCESS;
}

// The most PEM text of CA certificates that a server names to its clients. The names must fit into one handshake
// message; a client that is given no names offers whichever certificate it has.
inline constexpr size_t kNamedRootsBytesMax = 32 << 10;

// A context for the accepting or the dialing end. NULL: `*error` says what is wrong with the material.
inline ContextPtr NewContext(const kw_tls& material, bool is_server, std::string* error) {
  ERR_clear_error();
  ContextPtr context(SSL_CTX_new(is_server ? TLS_server_method() : TLS_client_method()));
  SSL_CTX* const raw = context.get();
  const auto fail = [&](std::string what) {
    *error = std::move(what);
    return ContextPtr();
  };
  if (raw == nullptr) return fail("context: " + LastError());
  SSL_CTX_set_min_proto_version(raw, View(material.min_version) == "1.3" ? TLS1_3_VERSION : TLS1_2_VERSION);
  SSL_CTX_set_options(raw, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET |
                               SSL_OP_CIPHER_SERVER_PREFERENCE);
  SSL_CTX_set_mode(raw, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                            SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
  SSL_CTX_set_session_cache_mode(raw, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(raw, 0);
  // One system call for many records: users read until there is nothing, or ask SSL_has_pending().
  SSL_CTX_set_read_ahead(raw, 1);
  if (is_server) SSL_CTX_set_client_hello_cb(raw, &OfferFastGroups, nullptr);
  std::string unknown;
  if (material.ciphers.len != 0 && !SetCiphers(raw, View(material.ciphers), &unknown)) {
    return fail("ciphers: " + unknown);
  }
  if (material.chain.len != 0) {
    if (!SetChain(raw, material.chain)) return fail("certificate chain: " + LastError());
    const BioPtr bio = Memory(material.key);
    const KeyPtr key(PEM_read_bio_PrivateKey(bio.get(), nullptr, &NoPassword, nullptr));
    if (key == nullptr || SSL_CTX_use_PrivateKey(raw, key.get()) != 1 ||
        SSL_CTX_check_private_key(raw) != 1) {
      return fail("private key: " + LastError());
    }
  } else if (is_server) {
    return fail("no certificate chain");
  }
  const bool is_required = !is_server || (material.flags & KW_TLS_REQUIRE_PEER_CERTIFICATE) != 0;
  if (material.roots.len != 0) {
    if (!FillStore(SSL_CTX_get_cert_store(raw), material.roots, material.crl, error)) return ContextPtr();
    if (is_server && material.roots.len <= kNamedRootsBytesMax) {
      ForEachCertificate(material.roots,
                         [&](X509Ptr root) { return SSL_CTX_add_client_CA(raw, root.get()) == 1; });
    }
    SSL_CTX_set_verify(raw, SSL_VERIFY_PEER | (is_required ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0),
                       is_server ? &VerifyCallbackFor<XKU_SSL_CLIENT> : &VerifyCallbackFor<XKU_SSL_SERVER>);
  } else if (is_required) {
    return fail("the other side's certificate must be verified, but there are no CA certificates");
  }
  ERR_clear_error();
  return context;
}

// ---- certificates ---------------------------------------------------------------------------------

// What an authenticator wants to see of the other end.
struct Evidence {
  std::string leaf;   // DER; empty: it showed none.
  std::string chain;  // The rest, DER after DER.
};
inline constexpr int kChainLengthMax = 8;

inline Evidence EvidenceOf(SSL* ssl) {
  const auto append = [](X509* certificate, std::string* out) {
    unsigned char* der = nullptr;
    const int bytes = i2d_X509(certificate, &der);
    if (bytes > 0) out->append(reinterpret_cast<const char*>(der), static_cast<size_t>(bytes));
    OPENSSL_free(der);
  };
  Evidence evidence;
  X509* const leaf = SSL_get0_peer_certificate(ssl);
  if (leaf == nullptr) return evidence;
  append(leaf, &evidence.leaf);
  STACK_OF(X509)* const chain = SSL_get_peer_cert_chain(ssl);
  // The dialer's view of the chain starts with the leaf, the acceptor's does not.
  for (int i = SSL_is_server(ssl) != 0 ? 0 : 1;
       chain != nullptr && i < sk_X509_num(chain) && i < kChainLengthMax; ++i) {
    append(sk_X509_value(chain, i), &evidence.chain);
  }
  return evidence;
}

inline X509Ptr LeafOf(const Evidence& evidence) {
  const auto* der = reinterpret_cast<const unsigned char*>(evidence.leaf.data());
  return X509Ptr(d2i_X509(nullptr, &der, static_cast<long>(evidence.leaf.size())));
}

// Whether the certificate is for `host`: an IP SAN for an address, else a DNS SAN. A CN does not count.
inline bool IsFor(X509* certificate, const std::string& host) {
  if (MatchesHost(certificate, host)) return true;
  // OpenSSL also accepts partial wildcards such as "node*.example.com", and so does the handshake.
  return !IsIpAddress(host) && X509_check_host(certificate, host.data(), host.size(),
                                               X509_CHECK_FLAG_NEVER_CHECK_SUBJECT, nullptr) == 1;
}

// A verify callback that runs the context's own callback, and then compares the leaf with the connection's server name.
inline int VerifyWithServerName(int is_ok, X509_STORE_CTX* context) {
  const auto* const ssl =
      static_cast<const SSL*>(X509_STORE_CTX_get_ex_data(context, SSL_get_ex_data_X509_STORE_CTX_idx()));
  if (const auto verify = SSL_CTX_get_verify_callback(SSL_get_SSL_CTX(ssl))) is_ok = verify(is_ok, context);
  if (is_ok != 1) return 0;
  const char* const host = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
  if (host != nullptr && IsFor(X509_STORE_CTX_get0_cert(context), host)) return 1;
  X509_STORE_CTX_set_error(context, X509_V_ERR_HOSTNAME_MISMATCH);
  return 0;
}

// The dialing end accepts a certificate of `host` only.
inline void ExpectHost(SSL* ssl, const std::string& host) {
  if (const std::string ip = IpBytesOf(host); !ip.empty()) {
    const size_t skipped = ip.starts_with(std::string(10, '\0') + "\xff\xff") ? 12 : 0;
    X509_VERIFY_PARAM_set1_ip(SSL_get0_param(ssl),
                              reinterpret_cast<const unsigned char*>(ip.data()) + skipped,
                              ip.size() - skipped);
    return;
  }
  const std::string name = host.size() > 1 && host.ends_with('.') ? host.substr(0, host.size() - 1) : host;
  SSL_set_tlsext_host_name(ssl, name.c_str());
  SSL_set_hostflags(ssl, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT);
  if (X509_VERIFY_PARAM_set1_host(SSL_get0_param(ssl), name.data(), name.size()) == 1) return;
  // OpenSSL 4 refuses some names, such as "a", and would then accept the certificate of any host.
  SSL_set_verify(ssl, SSL_get_verify_mode(ssl), &VerifyWithServerName);
}

// How a transport checks the SANs of a member that dials it: the option `peer_name_check`.
enum class PeerNameCheck : uint8_t { kMember, kAddress, kOff, kOutbound };

inline constexpr kw_config_field kPeerNameCheckField = {
    "peer_name_check", "enum(member|address|outbound|off)", "member",
    "SANs that the certificate of a dialing member needs. member: a host of its peer URLs. address: that, "
    "its source "
    "IP address, or no DNS or IP SAN at all, as in etcd. outbound: any. off: any, and a member that is dialed may "
    "have only URI SANs."};

inline PeerNameCheck ParsePeerNameCheck(std::string_view text) {
  if (text == "outbound") return PeerNameCheck::kOutbound;
  return text == "off"       ? PeerNameCheck::kOff
         : text == "address" ? PeerNameCheck::kAddress
                             : PeerNameCheck::kMember;
}

// Returns whether a member that dials from `address` ("10.0.0.1:40312") needs no SAN for a host of its peer URLs.
inline bool IsExemptFromNameCheck(PeerNameCheck check, X509* certificate, std::string_view address) {
  if (check != PeerNameCheck::kAddress) return check != PeerNameCheck::kMember;
  const auto any = [](std::string_view) { return true; };
  if (!AnyAlternativeName(certificate, GEN_DNS, any) && !AnyAlternativeName(certificate, GEN_IPADD, any))
    return true;
  const std::string source(address.substr(0, address.rfind(':')));
  return IsIpAddress(source) && MatchesHost(certificate, source);
}

}  // namespace keyway::tls
