// SPDX-License-Identifier: Apache-2.0
#include "expiry.h"

#include <algorithm>
#include <vector>

#include "keyway/tls/chain.hpp"

namespace keyway::auth_mtls {
namespace {

constexpr int64_t kNoticeSecondsMax = int64_t{30} * 86400;

Expiry ReadExpiry(X509* certificate, const File& file, bool is_ca) {
  const int64_t time_s = tls::SecondsOf(X509_get0_notAfter(certificate));
  return {.time_s = time_s,
          .renewal_due_s = FindRenewalTime(tls::SecondsOf(X509_get0_notBefore(certificate)), time_s),
          .file = file,
          .common_name = tls::CommonNameOf(certificate),
          .is_ca = is_ca};
}

// Returns the leaf and those of its issuers that the file contains. Of several issuers, the last to expire counts. A root does
// not count, because the other end uses its own copy.
std::vector<tls::X509Ptr> FollowIssuers(std::span<const tls::X509Ptr> presented) {
  std::vector<X509*> unused;
  for (const tls::X509Ptr& one : presented.subspan(1)) {
    if (!tls::HasSigned(one.get(), one.get())) unused.push_back(one.get());
  }
  std::ranges::stable_sort(unused, std::greater(),
                           [](X509* one) { return tls::SecondsOf(X509_get0_notAfter(one)); });
  std::vector<tls::X509Ptr> chain;
  chain.push_back(tls::ShareCertificate(presented.front().get()));
  while (true) {
    const auto issuer =
        std::ranges::find_if(unused, [&](X509* one) { return tls::HasSigned(one, chain.back().get()); });
    if (issuer == unused.end()) return chain;
    chain.push_back(tls::ShareCertificate(*issuer));
    unused.erase(issuer);
  }
}

std::string DescribeSubject(const Expiry& expiry) {
  return (expiry.is_ca ? "CA " : "") +
         (expiry.common_name.empty() ? "without a CN" : "CN=" + expiry.common_name);
}

}  // namespace

std::string Expiry::DescribeCertificate() const {
  return DescribeSubject(*this) + (file.is_set() ? std::string(" in ") + file.option : " of the system");
}

int64_t FindRenewalTime(int64_t not_before_s, int64_t not_after_s) {
  return not_after_s - std::clamp<int64_t>((not_after_s - not_before_s) / 6, 0, kNoticeSecondsMax);
}

void Expiries::AddChain(std::span<const tls::X509Ptr> verified, const File& chain_file, const File& ca_file) {
  // The CAs come first, so that one is named if it expires together with the leaf. Renewing the leaf would not help then.
  X509* const leaf = verified.front().get();
  for (size_t depth = verified.size() - 1; depth > 0; --depth) {
    AddCa(verified[depth].get(), depth + 1 == verified.size() ? ca_file : chain_file, leaf);
  }
  all_.push_back(ReadExpiry(leaf, chain_file, /*is_ca=*/false));
}

void Expiries::AddPresentedChain(std::span<const tls::X509Ptr> presented, const File& chain_file) {
  AddChain(FollowIssuers(presented), chain_file, chain_file);
}

void Expiries::AddCa(X509* ca, const File& file, X509* leaf) {
  Expiry expiry = ReadExpiry(ca, file, /*is_ca=*/true);
  // Issuers such as SPIRE replace their short-lived CAs just in time, together with the leaf.
  const bool is_short_lived = expiry.time_s - tls::SecondsOf(X509_get0_notBefore(ca)) <= kNoticeSecondsMax;
  if (!is_short_lived || expiry.time_s <= tls::SecondsOf(X509_get0_notAfter(leaf)))
    all_.push_back(std::move(expiry));
}

int64_t Expiries::FindEarliestTime() const {
  return std::ranges::min_element(all_, {}, &Expiry::time_s)->time_s;
}

int64_t Expiries::FindEarliestRenewalTime() const {
  return std::ranges::min_element(all_, {}, &Expiry::renewal_due_s)->renewal_due_s;
}

const Expiry* Expiries::FindDue(int64_t now_s) const {
  const Expiry* first = nullptr;
  for (const Expiry& one : all_) {
    if (one.renewal_due_s <= now_s && (first == nullptr || one.time_s < first->time_s)) first = &one;
  }
  return first;
}

std::string WarnOfExpiry(const Expiry& expiry, int64_t now_s) {
  return expiry.file.Text() + (expiry.is_ca ? ": " + DescribeSubject(expiry) : "") +
         (expiry.time_s <= now_s
              ? ": the certificate has expired"
              : ": the certificate expires soon. Renew it, or check its automatic renewal");
}

}  // namespace keyway::auth_mtls
