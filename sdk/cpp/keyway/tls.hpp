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

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <cstdint>
#include <ctime>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "keyway/authenticator.h"
#include "keyway/slice.hpp"
#include "keyway/tls/chain.hpp"
#include "keyway/tls/negotiation.hpp"
#include "keyway/tls/x509.hpp"

namespace keyway::tls {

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
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
      return Refusal::kUnknownAuthority;
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
      return Refusal::kNameMismatch;
    default:
      return Refusal::kBadCertificate;
  }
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
    failure.text = X509_verify_cert_error_string(verified);
    const char* detail = nullptr;
    while (const unsigned long queued = ERR_get_error_all(nullptr, nullptr, nullptr, &detail, nullptr)) {
      if (ERR_GET_LIB(queued) == ERR_LIB_USER) failure.text = detail;  // VerifyPeer() has queued it.
    }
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

// ---- contexts -------------------------------------------------------------------------------------

namespace detail {

// Stands for the server name in the verify parameters, which in OpenSSL 4 refuse some names, such as "a".
inline constexpr std::string_view kServerNamePlaceholder = "server-name.invalid";

// Returns what was given to ExpectHost(), or nothing if any host is accepted.
inline std::optional<std::string> FindExpectedHost(X509_STORE_CTX* context, const SSL* ssl) {
  X509_VERIFY_PARAM* const parameters = X509_STORE_CTX_get0_param(context);
  if (X509_VERIFY_PARAM_get_hostflags(parameters) == 0) return std::nullopt;
  if (const char* const host = X509_VERIFY_PARAM_get0_host(parameters, 0)) {
    const char* const name = host == kServerNamePlaceholder ? SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name) : host;
    return name == nullptr ? "" : name;
  }
  char* const ip = X509_VERIFY_PARAM_get1_ip_asc(parameters);
  std::string address = ip == nullptr ? "" : ip;
  OPENSSL_free(ip);
  return address;
}

// Replaces OpenSSL's verification in a handshake. A session's verify callback can excuse a wrong host, and nothing else.
inline int VerifyPeer(X509_STORE_CTX* context, void*) {
  const auto* const ssl =
      static_cast<const SSL*>(X509_STORE_CTX_get_ex_data(context, SSL_get_ex_data_X509_STORE_CTX_idx()));
  X509* const leaf = X509_STORE_CTX_get0_cert(context);
  const STACK_OF(X509)* const presented = X509_STORE_CTX_get0_untrusted(context);
  std::vector<X509Ptr> intermediates;
  for (int i = 1; i < sk_X509_num(presented); ++i) intermediates.push_back(ShareCertificate(sk_X509_value(presented, i)));
  const bool is_server = SSL_is_server(ssl) == 1;
  Verification result = VerifyChain(X509_STORE_CTX_get0_store(context), leaf, intermediates,
                                    {.usages = static_cast<uint32_t>(is_server ? XKU_SSL_CLIENT : XKU_SSL_SERVER),
                                     .time_s = std::time(nullptr),
                                     .security_level = SSL_get_security_level(ssl)});
  const std::optional<std::string> host = is_server ? std::nullopt : FindExpectedHost(context, ssl);
  if (result.is_valid() && host && !IsFor(leaf, *host)) {
    const int mismatch = IsIpAddress(*host) ? X509_V_ERR_IP_ADDRESS_MISMATCH : X509_V_ERR_HOSTNAME_MISMATCH;
    X509_STORE_CTX_set_error(context, mismatch);
    if (X509_STORE_CTX_get_verify_cb(context)(0, context) != 1) result = Reject(mismatch, leaf);
  }
  X509_STORE_CTX_set_error(context, result.error);
  if (result.is_valid()) return 1;
  ERR_raise_data(ERR_LIB_USER, result.error, "%s", result.Explain().c_str());
  return 0;
}

}  // namespace detail

// Makes each handshake verify the other end with VerifyChain(), against the context's store. A server accepts a client
// without a certificate unless `is_required`.
inline void VerifyPeers(SSL_CTX* context, bool is_required) {
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER | (is_required ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0), nullptr);
  SSL_CTX_set_cert_verify_callback(context, &detail::VerifyPeer, nullptr);
}

// A certificate that the system's policy forbids, such as an old cross-certificate, is left out. It is an error only if a weak
// key has signed the certificate before it, because Go would need that one.
inline bool SetChain(SSL_CTX* context, kw_slice pem) {
  X509* previous = nullptr;
  const int count = ForEachCertificate(pem, [&](X509Ptr certificate) {
    X509* const next = certificate.get();
    if ((previous == nullptr ? SSL_CTX_use_certificate(context, next) : SSL_CTX_add1_chain_cert(context, next)) == 1) {
      previous = next;  // The context holds a reference.
      return true;
    }
    const int reason = ERR_GET_REASON(ERR_peek_last_error());
    return previous != nullptr &&
           (reason == SSL_R_CA_MD_TOO_WEAK || (reason == SSL_R_CA_KEY_TOO_SMALL && !HasSigned(next, previous)));
  });
  return count > 0;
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
  ApplyDefaultProtocol(raw);
  if (View(material.min_version) == "1.3") RaiseMinVersion(raw, TLS1_3_VERSION);
  SSL_CTX_set_options(raw, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET |
                               SSL_OP_CIPHER_SERVER_PREFERENCE);
  SSL_CTX_set_mode(raw, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                            SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
  SSL_CTX_set_session_cache_mode(raw, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(raw, 0);
  // One system call for many records: users read until there is nothing, or ask SSL_has_pending().
  SSL_CTX_set_read_ahead(raw, 1);
  if (is_server) PreferFastGroups(raw);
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
    VerifyPeers(raw, is_required);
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

// The dialing end accepts a certificate of `host` only.
inline void ExpectHost(SSL* ssl, const std::string& host) {
  X509_VERIFY_PARAM* const parameters = SSL_get0_param(ssl);
  SSL_set_hostflags(ssl, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT);  // FindExpectedHost() looks for this flag.
  const std::string ip = IpBytesOf(host);
  const size_t skipped = detail::IsMappedIpv4(ip) ? 12 : 0;
  const auto* const address = reinterpret_cast<const unsigned char*>(ip.data());
  if (!ip.empty() && X509_VERIFY_PARAM_set1_ip(parameters, address + skipped, ip.size() - skipped) == 1) return;
  const std::string name = host.size() > 1 && host.ends_with('.') ? host.substr(0, host.size() - 1) : host;
  SSL_set_tlsext_host_name(ssl, name.c_str());
  if (!host.empty() && X509_VERIFY_PARAM_set1_host(parameters, host.data(), host.size()) == 1) return;
  X509_VERIFY_PARAM_set1_host(parameters, detail::kServerNamePlaceholder.data(), detail::kServerNamePlaceholder.size());
}

// How a transport checks the SANs of a member that dials it: the option `peer_name_check`.
enum class PeerNameCheck : uint8_t { kMember, kAddress, kOff, kOutbound };

inline constexpr kw_config_field kPeerNameCheckField = {
    "peer_name_check", "enum(member|address|outbound|off)", "member",
    "SANs that the certificate of a dialing member needs. member: a host of its peer URLs. address: that, "
    "its source "
    "IP address, or no DNS or IP SAN at all, as in etcd. outbound: any. off: any, and a member that is dialed may "
    "have only URI SANs, or a certificate of --peer-auto-tls for another host."};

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
  return IsIpAddress(source) && IsFor(certificate, source);
}

}  // namespace keyway::tls
