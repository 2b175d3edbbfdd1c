// SPDX-License-Identifier: Apache-2.0
#include "host/policy/change_warnings.h"

#include <optional>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "kernel/state/key_prefix.h"
#include "keyway/admission.hpp"

namespace keyway::core {
namespace {

// A smaller store is full after a few writes.
constexpr uint64_t kPlausibleStoreBytesMin = 1U << 20;

// `subject` begins the sentence.
void WarnIfFull(const char* subject, const Quota& quota, const mvcc::KeyTotals& usage, Warnings* warnings) {
  if (quota.is_report_only) return;
  if (quota.keys_max != 0 && usage.keys >= quota.keys_max) {
    warnings->push_back(absl::StrCat(subject, " already has ", usage.keys, usage.keys == 1 ? " key" : " keys",
                                     ", so a limit of ", quota.keys_max, " refuses every new key."));
  } else if (quota.bytes_max != 0 && usage.record_bytes >= quota.bytes_max) {
    warnings->push_back(absl::StrCat(subject, " already has ", usage.record_bytes, " bytes, so a limit of ",
                                     quota.bytes_max, " refuses every new key."));
  }
}

void WarnIfDropped(const std::vector<std::string>& dropped, Warnings* warnings) {
  if (dropped.empty()) return;
  warnings->push_back(absl::StrCat("This replaces a rule and drops its ", absl::StrJoin(dropped, ", "), "."));
}

std::vector<std::string> ListDroppedFields(const limits::Rule& old, const limits::Rule& rule) {
  std::vector<std::string> dropped;
  const auto compare = [&dropped](const char* name, auto before, auto after) {
    if (before != decltype(before){} && after == decltype(after){}) dropped.emplace_back(name);
  };
  compare("request rate", old.requests_per_second, rule.requests_per_second);
  compare("byte rate", old.bytes_per_second, rule.bytes_per_second);
  compare("priority", old.priority, rule.priority);
  compare("exemption", old.is_exempt, rule.is_exempt);
  compare("block", old.is_blocking, rule.is_blocking);
  compare("queue length", old.queue_requests, rule.queue_requests);
  compare("expiry", old.expires_ms, rule.expires_ms);
  return dropped;
}

bool SelectsCaller(const limits::Selector& selector, const kw_caller& caller) {
  if (!selector.user.empty() && selector.user != ExtractUserName(caller)) return false;
  if (!selector.address.has_value()) return true;
  const std::optional<limits::Network> host = limits::ParseNetwork(ExtractHost(caller));
  return host.has_value() && host->Widen(selector.address->bits) == *selector.address;
}

}  // namespace

Warnings FindOptionWarnings(const LiveOptions& before, const LiveOptions& after, const StoreSizes& store) {
  Warnings warnings;
  if (const uint64_t quota_bytes = after.quota_bytes; quota_bytes != 0 && quota_bytes != before.quota_bytes) {
    const bool is_tiny = quota_bytes < kPlausibleStoreBytesMin;
    if (is_tiny || store.used_bytes >= quota_bytes / 10 * 9) {
      warnings.push_back(absl::StrCat("The store uses ", store.used_bytes, " bytes, so a quota of ",
                                      quota_bytes, " bytes ", store.used_bytes >= quota_bytes ? "" : "soon ",
                                      "raises the NOSPACE alarm and stops all writes."));
    }
  }
  if (after.request_bytes_max < before.request_bytes_max &&
      after.request_bytes_max < store.largest_record_bytes) {
    warnings.push_back(absl::StrCat("The largest key and value have ", store.largest_record_bytes,
                                    " bytes, so a request limit of ", after.request_bytes_max,
                                    " bytes refuses their next update."));
  }
  const size_t default_ops_max = LiveOptions().txn_ops_max;
  if (after.txn_ops_max < before.txn_ops_max && after.txn_ops_max < default_ops_max) {
    warnings.push_back(absl::StrCat("Clients expect ", default_ops_max,
                                    " operations in a transaction. A limit of ", after.txn_ops_max,
                                    " refuses their larger transactions."));
  }
  return warnings;
}

Warnings FindQuotaWarnings(const Quotas& quotas, const Quota& quota, const mvcc::KeyTotals& usage) {
  Warnings warnings;
  if (!quota.is_report_only) {
    if (quota.prefix.empty()) warnings.emplace_back("The prefix is empty, so the quota applies to all keys.");
    WarnIfFull(quota.is_for_each_child ? "A child" : "The prefix", quota, usage, &warnings);
  }
  const auto found = quotas.by_prefix().find(quota.prefix);
  if (found == quotas.by_prefix().end()) return warnings;
  const std::optional<Quota>& old = quota.is_for_each_child ? found->second.each_child : found->second.whole;
  if (!old.has_value()) return warnings;
  std::vector<std::string> dropped;
  if (old->keys_max != 0 && quota.keys_max == 0) dropped.emplace_back("limit of keys");
  if (old->bytes_max != 0 && quota.bytes_max == 0) dropped.emplace_back("limit of bytes");
  WarnIfDropped(dropped, &warnings);
  return warnings;
}

Warnings FindQuotaRemovalWarnings(const KernelView& kernel, kw_slice name) {
  Warnings warnings;
  const std::optional<Quota> removed = ParseQuota({KW_RULE_QUOTA, 0, name, ToSlice("keys=1")});
  if (!removed.has_value() || removed->is_for_each_child || removed->prefix.empty()) return warnings;
  for (const auto& [prefix, rules] : kernel.quotas().by_prefix()) {
    if (!rules.each_child.has_value() || !removed->prefix.starts_with(prefix)) continue;
    if (FindChild(prefix, removed->prefix) != removed->prefix) continue;
    WarnIfFull("The rule for each child applies again. The prefix", *rules.each_child,
               SumPrefix(kernel.keys().index(), removed->prefix), &warnings);
  }
  return warnings;
}

Warnings FindLimitWarnings(const limits::Rule* maybe_replaced, const limits::Rule& rule,
                           const kw_caller& caller) {
  Warnings warnings;
  const limits::Selector& selector = rule.selector;
  const bool is_for_any_address =
      !selector.address.has_value() ||
      (selector.address->bits == 0 && selector.address->family != limits::Network::Family::kUnix);
  const bool is_for_everyone = selector.user.empty() && is_for_any_address;
  if (rule.is_blocking && is_for_everyone) {
    warnings.emplace_back(selector.prefix.empty() ? "This blocks all clients."
                                                  : "This blocks the prefix for all clients.");
  } else if (rule.is_blocking && SelectsCaller(selector, caller)) {
    warnings.emplace_back("This blocks your own reads and writes. You can still remove the rule.");
  } else if (rule.HasRate() && is_for_everyone && (selector.prefix.empty() || selector.prefix == "/")) {
    warnings.emplace_back("All clients will share this rate, including their heartbeats and locks.");
  }
  if (maybe_replaced == nullptr) return warnings;
  // A block has no rates by design, but it should not outlast a temporary rule unnoticed.
  limits::Rule old = *maybe_replaced;
  if (rule.is_blocking) old = {.expires_ms = old.expires_ms};
  WarnIfDropped(ListDroppedFields(old, rule), &warnings);
  return warnings;
}

}  // namespace keyway::core
