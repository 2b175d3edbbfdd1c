// SPDX-License-Identifier: Apache-2.0
//
// Creates CAs, certificates and revocation lists with P-256 keys. Every function throws std::runtime_error on failure.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace keyway::ctl {

// A certificate and its private key, both as PEM.
struct KeyPair {
  std::string certificate, key;
};

struct CertificateRequest {
  std::string common_name;
  std::string extended_key_usage;  // In OpenSSL's syntax, such as "serverAuth,clientAuth".
  std::vector<std::string> hosts;  // DNS names and IP addresses.
  int64_t days = 0;                // The certificate never outlives its CA.
};

struct CertificateFacts {
  std::string common_name;
  std::string serial;   // In hexadecimal, as `openssl x509 -serial` prints it.
  std::string expires;  // In UTC, as "2031-01-31T12:00:00Z".
  bool has_expired = false;
  bool is_for_server = false, is_for_client = false;  // By the extended key usage, which a CA does not have.
};

// CA certificates and their CRLs, both as PEM.
struct TrustBundle {
  TrustBundle& operator+=(const TrustBundle& other) {
    cas += other.cas;
    crls += other.crls;
    return *this;
  }
  friend bool operator==(const TrustBundle&, const TrustBundle&) = default;

  std::string cas, crls;
};

bool IsIpAddress(const std::string& host);
// Returns `bytes` random bytes in hexadecimal.
std::string MakeRandomHex(int bytes);

CertificateFacts ReadCertificateFacts(const std::string& pem);
// Returns the certificates and CRLs in `pem`, and leaves out private keys and other text.
TrustBundle ReadTrustBundle(const std::string& pem);
KeyPair CreateCa(const std::string& common_name);
KeyPair IssueCertificate(const KeyPair& ca, const CertificateRequest& request);
// Returns a CRL of `ca`, which lists those of the PEM `certificates` that `ca` issued. It is valid as long as the CA.
std::string IssueCrl(const KeyPair& ca, const std::vector<std::string>& certificates, int64_t number);

}  // namespace keyway::ctl
