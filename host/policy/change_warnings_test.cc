// SPDX-License-Identifier: Apache-2.0
#include "host/policy/change_warnings.h"

#include <gtest/gtest.h>

#include <string>
#include <string_view>

#include "absl/strings/str_join.h"

namespace keyway::core {
namespace {

// An empty `part` means that there must be no warning.
void ExpectWarning(const Warnings& warnings, std::string_view part) {
  const std::string text = absl::StrJoin(warnings, " ");
  EXPECT_TRUE(part.empty() ? text.empty() : text.find(part) != std::string::npos) << part << ": " << text;
  EXPECT_LT(text.size(), sizeof(kw_error::text)) << text;
}

TEST(ChangeWarnings, CompareOptionsWithTheStore) {
  const StoreSizes store = {.used_bytes = 100'000'000, .largest_record_bytes = 50'000};
  ExpectWarning(FindOptionWarnings({}, {.quota_bytes = 8}, {}), "soon raises");
  ExpectWarning(FindOptionWarnings({}, {.quota_bytes = 80'000'000}, store), "bytes raises the NOSPACE");
  ExpectWarning(FindOptionWarnings({}, {.quota_bytes = 105'000'000}, store), "soon raises");
  ExpectWarning(FindOptionWarnings({}, {.quota_bytes = 200'000'000}, store), "");
  ExpectWarning(FindOptionWarnings({}, {.quota_bytes = 0}, store), "");
  ExpectWarning(FindOptionWarnings({.quota_bytes = 8}, {.quota_bytes = 8}, store), "");
  ExpectWarning(FindOptionWarnings({}, {.request_bytes_max = 2048}, store), "refuses their next update");
  ExpectWarning(FindOptionWarnings({}, {.request_bytes_max = 100'000}, store), "");
  ExpectWarning(FindOptionWarnings({}, {.txn_ops_max = 1}, store), "larger transactions");
  ExpectWarning(FindOptionWarnings({.txn_ops_max = 500}, {}, store), "");
}

TEST(ChangeWarnings, CompareAQuotaWithItsUsageAndItsPredecessor) {
  Quotas quotas;
  ExpectWarning(FindQuotaWarnings(quotas, {.prefix = "/a/", .keys_max = 10}, {9, 0}), "");
  ExpectWarning(FindQuotaWarnings(quotas, {.prefix = "/a/", .keys_max = 10}, {10, 0}), "already has 10 keys");
  ExpectWarning(FindQuotaWarnings(quotas, {.prefix = "/a/", .bytes_max = 5000}, {1, 6000}), "6000 bytes");
  ExpectWarning(FindQuotaWarnings(quotas, {.prefix = "", .keys_max = 10}, {}), "all keys");
  ExpectWarning(FindQuotaWarnings(quotas, {.prefix = "", .is_report_only = true, .keys_max = 1}, {5, 0}), "");
  quotas.Set({KW_RULE_QUOTA, 0, ToSlice("prefix:"), ToSlice("keys=5")});
  ExpectWarning(FindQuotaWarnings(quotas, {.prefix = "", .bytes_max = 100}, {5, int64_t{1} << 40}),
                "drops its limit of keys");
}

TEST(ChangeWarnings, NameWhatALimitDropsAndWhomItBlocks) {
  const kw_caller caller = {
      .kind = KW_CALLER_USER, .name = ToSlice("root"), .address = ToSlice("10.0.0.7:1")};
  const auto check = [&caller](std::string_view name, std::string_view value,
                               std::string_view old_value = "") {
    const limits::Rule old = limits::DecodeRule(name, old_value).value_or(limits::Rule());
    return FindLimitWarnings(old_value.empty() ? nullptr : &old,
                             limits::DecodeRule(name, value).value_or(limits::Rule()), caller);
  };
  ExpectWarning(check("user=a", "priority=low", "requests=5 expires_ms=9"),
                "drops its request rate, expiry.");
  ExpectWarning(check("user=a", "requests=9 priority=low", "requests=5"), "");
  ExpectWarning(check("user=a", "block=1", "requests=5"), "");
  ExpectWarning(check("user=root", "block=1"), "your own");
  ExpectWarning(check("address=10.0.0.0/8", "block=1"), "your own");
  ExpectWarning(check("address=10.1.0.0/16", "block=1"), "");
  ExpectWarning(check("address=0.0.0.0/0", "block=1"), "all clients");
  ExpectWarning(check("prefix=/", "requests=5"), "All clients");
}

}  // namespace
}  // namespace keyway::core
