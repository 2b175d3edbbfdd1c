// SPDX-License-Identifier: Apache-2.0
//
// Certificates that name a workload by a URI instead of a host, as SPIFFE's do.
#pragma once

#include <string_view>

#include "keyway/tls.hpp"

namespace keyway::tls {

inline bool MatchesUri(X509* certificate, std::string_view uri) {
  return AnyAlternativeName(certificate, GEN_URI, [&](std::string_view name) { return name == uri; });
}

// Returns whether the certificate has a URI SAN, and no DNS or IP SAN.
inline bool HasOnlyUriNames(X509* certificate) {
  const auto has = [&](int type) {
    return AnyAlternativeName(certificate, type, [](std::string_view) { return true; });
  };
  return has(GEN_URI) && !has(GEN_DNS) && !has(GEN_IPADD);
}

// A certificate of --peer-auto-tls has this SAN. Every member can issue one for any host, so its hosts prove nothing.
inline constexpr std::string_view kAnyMemberUri = "urn:keyway:any-member";

// Returns whether `peer_name_check = "off"` accepts the certificate of a dialed member, whatever its host is.
inline bool IsIdentifiedByUri(X509* certificate) {
  return HasOnlyUriNames(certificate) || MatchesUri(certificate, kAnyMemberUri);
}

// Makes the dialing end accept a certificate that IsIdentifiedByUri(). Any other certificate must still be for the host of
// ExpectHost().
inline void AllowUriNames(SSL* ssl) {
  SSL_set_verify(ssl, SSL_get_verify_mode(ssl), [](int is_ok, X509_STORE_CTX* context) {
    const int error = X509_STORE_CTX_get_error(context);
    const bool is_mismatch = error == X509_V_ERR_HOSTNAME_MISMATCH || error == X509_V_ERR_IP_ADDRESS_MISMATCH;
    return is_ok == 1 || (is_mismatch && IsIdentifiedByUri(X509_STORE_CTX_get0_cert(context))) ? 1 : 0;
  });
}

}  // namespace keyway::tls
