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

namespace detail {

// Runs the context's own callback, which verifies the chain, but ignores a mismatch of the host for such a certificate.
template <bool kComparesServerName>
int VerifyAllowingUriNames(int is_ok, X509_STORE_CTX* context) {
  if (HasOnlyUriNames(X509_STORE_CTX_get0_cert(context))) {
    const int error = X509_STORE_CTX_get_error(context);
    if (is_ok != 1 && (error == X509_V_ERR_HOSTNAME_MISMATCH || error == X509_V_ERR_IP_ADDRESS_MISMATCH)) {
      X509_STORE_CTX_set_error(context, X509_V_OK);
      return 1;
    }
  } else if (kComparesServerName) {
    return VerifyWithServerName(is_ok, context);
  }
  const auto* const ssl =
      static_cast<const SSL*>(X509_STORE_CTX_get_ex_data(context, SSL_get_ex_data_X509_STORE_CTX_idx()));
  const auto verify = SSL_CTX_get_verify_callback(SSL_get_SSL_CTX(ssl));
  return verify == nullptr ? is_ok : verify(is_ok, context);
}

}  // namespace detail

// Call it after ExpectHost(). The dialing end then also accepts a certificate that has only URI SANs. A certificate for
// another host is still refused.
inline void AllowUriNames(SSL* ssl) {
  const bool compares_server_name = SSL_get_verify_callback(ssl) == &VerifyWithServerName;
  SSL_set_verify(
      ssl, SSL_get_verify_mode(ssl),
      compares_server_name ? &detail::VerifyAllowingUriNames<true> : &detail::VerifyAllowingUriNames<false>);
}

}  // namespace keyway::tls
