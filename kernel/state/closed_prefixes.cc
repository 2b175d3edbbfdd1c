// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/closed_prefixes.h"

#include <iterator>
#include <vector>

#include "kernel/auth/access.h"
#include "kernel/base/bytes.h"
#include "kernel/state/key_prefix.h"
#include "keyway/closed_prefix.h"

namespace keyway::core {
namespace {

bool IsEmptyRange(std::string_view key, std::string_view end) {
  return !end.empty() && end != auth::kToTheLast && end <= key;
}

// Returns `end == FindPrefixEnd(prefix)` without an allocation. The prefix ends in "/".
bool IsPrefixEnd(std::string_view end, std::string_view prefix) {
  return end.size() == prefix.size() && end.back() == '/' + 1 &&
         end.starts_with(prefix.substr(0, prefix.size() - 1));
}

}  // namespace

void ClosedPrefixes::Set(const kw_rule& rule) {
  if (rule.kind != KW_RULE_CLOSED_PREFIX || !IsClosablePrefix(ToView(rule.name))) return;
  AddIfOutermost(*all_.emplace(ToView(rule.name)).first);
}

void ClosedPrefixes::Remove(const kw_rule& rule) {
  if (rule.kind != KW_RULE_CLOSED_PREFIX) return;
  const std::string prefix(ToView(rule.name));
  all_.erase(prefix);
  if (outermost_.erase(prefix) == 0) return;
  for (auto inner = all_.lower_bound(prefix); inner != all_.end() && inner->starts_with(prefix); ++inner) {
    AddIfOutermost(*inner);
  }
}

void ClosedPrefixes::AddIfOutermost(const std::string& prefix) {
  if (!FindEnclosing(prefix).empty()) return;
  outermost_.erase(outermost_.lower_bound(prefix), outermost_.lower_bound(FindPrefixEnd(prefix)));
  outermost_.insert(prefix);
}

std::string_view ClosedPrefixes::FindEnclosing(std::string_view key, std::string_view end) const {
  const auto next = outermost_.upper_bound(key);
  if (next == outermost_.begin()) return {};
  const std::string_view prefix = *std::prev(next);
  if (!key.starts_with(prefix) || IsEmptyRange(key, end)) return {};
  return end.empty() || end.starts_with(prefix) || IsPrefixEnd(end, prefix) ? prefix : std::string_view();
}

std::string_view ClosedPrefixes::FindOverlapping(std::string_view key, std::string_view end) const {
  if (IsEmptyRange(key, end)) return {};
  const auto next = outermost_.upper_bound(key);
  if (next != outermost_.begin() && key.starts_with(*std::prev(next))) return *std::prev(next);
  if (end.empty() || next == outermost_.end()) return {};
  return end == auth::kToTheLast || *next < end ? std::string_view(*next) : std::string_view();
}

std::string_view ClosedPrefixes::FindRefusing(const kw_txn& txn) const {
  std::string_view prefix;
  (void)auth::TouchesOf(txn, [&](const auth::Touch& touch) {
    if (touch.right == auth::Right::kWrite) prefix = FindOverlapping(ToView(touch.key), ToView(touch.end));
    if (touch.right == auth::Right::kRead) prefix = FindEnclosing(ToView(touch.key), ToView(touch.end));
    return prefix.empty() ? Outcome{} : Failure(KW_DETAIL_PREFIX_CLOSED);
  });
  return prefix;
}

std::optional<std::string_view> ClosedPrefixes::FindHoldingLease(const mvcc::AttachedKeys& keys,
                                                                 int64_t lease, std::string* cursor,
                                                                 size_t lookups_max) const {
  std::vector<std::string> found;
  for (; lookups_max != 0; --lookups_max) {
    found.clear();
    keys.KeysFrom(lease, *cursor, 1, &found);
    if (found.empty()) return std::string_view();
    const std::string_view prefix = FindOverlapping(found.front(), auth::kToTheLast);
    if (prefix.empty() || found.front().starts_with(prefix)) return prefix;
    *cursor = prefix;
  }
  return std::nullopt;
}

std::string_view ClosedPrefixes::FindEnclosingLease(const mvcc::AttachedKeys& keys, int64_t lease) const {
  if (empty()) return {};
  std::string_view first;
  for (std::string cursor;;) {
    std::vector<std::string> found;
    keys.KeysFrom(lease, cursor, 1, &found);
    if (found.empty()) return first;
    const std::string_view prefix = FindEnclosing(found.front());
    if (prefix.empty()) return {};
    if (first.empty()) first = prefix;
    cursor = FindPrefixEnd(prefix);
  }
}

std::string ExplainClosedPrefix(std::string_view prefix) {
  return "keyway: prefix is closed: " + QuotePrefix(prefix) +
         ". Use the cluster that its keys are moving to, or check `keywayctl prefix list`";
}

std::string ExplainClosedLease(std::string_view prefix) {
  return "keyway: prefix is closed: " + QuotePrefix(prefix) +
         " holds keys of this lease. Let the lease expire, or revoke it after `keywayctl prefix purge`";
}

}  // namespace keyway::core
