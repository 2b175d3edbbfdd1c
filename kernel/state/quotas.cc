// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/quotas.h"

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <system_error>
#include <utility>

#include "absl/strings/string_view.h"
#include "kernel/base/bytes.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

constexpr int64_t kQuotaLimitMax = int64_t{1} << 60;  // A margin can be added to it without overflow.
constexpr size_t kUsageBoundsMax = 16384;
constexpr size_t kBoundScopeBytesMax = 512;

bool SkipPrefix(std::string_view prefix, std::string_view* text) {
  if (!text->starts_with(prefix)) return false;
  text->remove_prefix(prefix.size());
  return true;
}

std::optional<Quota> ParseQuotaName(const kw_rule& rule) {
  if (rule.kind != KW_RULE_QUOTA) return std::nullopt;
  std::string_view name = ToView(rule.name);
  Quota quota;
  quota.id = kw_crc32c(0, name.data(), name.size());
  quota.is_for_each_child = SkipPrefix("children:", &name);
  if (!quota.is_for_each_child && !SkipPrefix("prefix:", &name)) return std::nullopt;
  quota.prefix = name;
  return quota;
}

bool ParseQuotaNumber(std::string_view label, std::string_view word, int64_t* number) {
  if (!SkipPrefix(label, &word)) return false;
  const auto [end, error] = std::from_chars(word.data(), word.data() + word.size(), *number);
  return error == std::errc() && end == word.data() + word.size() && *number >= 0 &&
         *number <= kQuotaLimitMax;
}

}  // namespace

std::optional<Quota> ParseQuota(const kw_rule& rule) {
  std::optional<Quota> quota = ParseQuotaName(rule);
  if (!quota.has_value()) return std::nullopt;
  for (std::string_view rest = ToView(rule.value); !rest.empty(); SkipPrefix(" ", &rest)) {
    const std::string_view word = rest.substr(0, rest.find(' '));
    rest.remove_prefix(word.size());
    if (word == "report-only") {
      quota->is_report_only = true;
    } else if (!ParseQuotaNumber("keys=", word, &quota->keys_max) &&
               !ParseQuotaNumber("bytes=", word, &quota->bytes_max) &&
               !ParseQuotaNumber("initial-bytes=", word, &quota->initial_bytes)) {
      return std::nullopt;
    }
  }
  if (quota->keys_max == 0 && quota->bytes_max == 0) return std::nullopt;
  return quota;
}

std::string_view FindChild(std::string_view prefix, std::string_view key) {
  const size_t separator = key.find('/', prefix.size() + 1);
  return separator == std::string_view::npos ? std::string_view() : key.substr(0, separator + 1);
}

void Quotas::Set(const kw_rule& rule) {
  Remove(rule);
  std::optional<Quota> quota = ParseQuota(rule);
  if (!quota.has_value()) return;
  PrefixRules& rules = by_prefix_[quota->prefix];
  std::optional<Quota>& slot = quota->is_for_each_child ? rules.each_child : rules.whole;
  slot = std::move(quota);
}

void Quotas::Remove(const kw_rule& rule) {
  const std::optional<Quota> quota = ParseQuotaName(rule);
  if (!quota.has_value()) return;
  usage_bounds_.clear();  // A bound is maintained only while a rule applies to its prefix.
  const auto found = by_prefix_.find(quota->prefix);
  if (found == by_prefix_.end()) return;
  PrefixRules& rules = found->second;
  (quota->is_for_each_child ? rules.each_child : rules.whole).reset();
  if (!rules.whole.has_value() && !rules.each_child.has_value()) by_prefix_.erase(found);
}

// Trying out a report-only rule must not turn off an enforced one.
bool Quotas::IsOverridden(const Quota& each_child, std::string_view child) const {
  const auto found = by_prefix_.find(child);
  if (found == by_prefix_.end()) return false;
  const std::optional<Quota>& own = found->second.whole;
  return own.has_value() && (!own->is_report_only || each_child.is_report_only);
}

// Every stored prefix of `rest` is also a prefix of the last entry that is not above `rest`. Each search therefore
// finds the longest stored prefix, or shortens `rest`.
void Quotas::VisitRules(std::string_view key, absl::FunctionRef<void(std::string_view, Quota*)> visit) {
  for (std::string_view rest = key;;) {
    auto found = by_prefix_.upper_bound(rest);
    if (found == by_prefix_.begin()) return;
    auto& [prefix, rules] = *--found;
    if (!rest.starts_with(prefix)) {
      rest = rest.substr(0, static_cast<size_t>(std::ranges::mismatch(rest, prefix).in1 - rest.begin()));
      continue;
    }
    if (rules.each_child.has_value()) {
      const std::string_view child = FindChild(prefix, key);
      if (!child.empty() && !IsOverridden(*rules.each_child, child)) visit(child, &*rules.each_child);
    }
    if (rules.whole.has_value()) visit(key.substr(0, prefix.size()), &*rules.whole);
    if (prefix.empty()) return;
    rest = rest.substr(0, prefix.size() - 1);
  }
}

mvcc::KeyTotals* Quotas::FindUsageBound(std::string_view scope) {
  const auto found = usage_bounds_.find(absl::string_view(scope.data(), scope.size()));
  return found == usage_bounds_.end() ? nullptr : &found->second;
}

void Quotas::SetUsageBound(std::string_view scope, const mvcc::KeyTotals& bound) {
  if (scope.size() > kBoundScopeBytesMax) return;
  if (usage_bounds_.size() >= kUsageBoundsMax) usage_bounds_.clear();
  usage_bounds_[absl::string_view(scope.data(), scope.size())] = bound;
}

}  // namespace keyway::core
