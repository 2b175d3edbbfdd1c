// SPDX-License-Identifier: Apache-2.0
//
// When a certificate chain stops working, and which certificate is the cause.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "keyway/tls/x509.hpp"
#include "options.h"

namespace keyway::auth_mtls {

struct Expiry {
  // Returns a name such as "CA CN=store-ca in peer_ca_file", which stays the same when the certificate is renewed.
  [[nodiscard]] std::string DescribeCertificate() const;

  int64_t time_s = 0;  // Both times are seconds since 1970.
  int64_t renewal_due_s = 0;
  File file;  // It has no path if the certificate is one of the system's CAs.
  std::string common_name;
  bool is_ca = false;
};

// Returns the time from which a certificate counts as expiring: the last sixth of its lifetime, and at most 30 days.
// Automatic issuers renew after a half or two thirds of the lifetime, so that time is reached only if a renewal has failed.
int64_t FindRenewalTime(int64_t not_before_s, int64_t not_after_s);

// The expiries of the certificates on which one port depends.
class Expiries {
 public:
  // `verified` leads from the leaf in `chain_file` to a CA of `ca_file`.
  void AddChain(std::span<const tls::X509Ptr> verified, const File& chain_file, const File& ca_file);
  // Adds the leaf, which is the first certificate of `chain_file`, and the intermediates there that lead to it.
  void AddPresentedChain(std::span<const tls::X509Ptr> presented, const File& chain_file);
  void AddCa(X509* ca, const File& file, X509* leaf);

  // These two need a chain to have been added.
  [[nodiscard]] int64_t FindEarliestTime() const;
  [[nodiscard]] int64_t FindEarliestRenewalTime() const;
  // Returns the first to expire of the certificates whose renewal is due, or null.
  [[nodiscard]] const Expiry* FindDue(int64_t now_s) const;

 private:
  std::vector<Expiry> all_;
};

// Returns the warning for a certificate whose renewal is due.
std::string WarnOfExpiry(const Expiry& expiry, int64_t now_s);

}  // namespace keyway::auth_mtls
