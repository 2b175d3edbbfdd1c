// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/closed_prefixes.h"

#include <iterator>
#include <vector>

#include "absl/functional/function_ref.h"
#include "kernel/auth/access.h"
#include "kernel/base/bytes.h"
#include "kernel/state/key_prefix.h"

namespace keyway::core {
namespace {

bool IsEmptyRange(std::string_view key, std::string_view end) {
  return !end.empty() && end != auth::kToTheLast && end <= key;
}

// Returns whether a range that starts before `prefix` reaches it.
bool ReachesPrefix(std::string_view end, std::string_view prefix) {
  return end == auth::kToTheLast || prefix < end;
}

// Returns `end == FindPrefixEnd(prefix)` without an allocation. The prefix ends in "/".
bool IsPrefixEnd(std::string_view end, std::string_view prefix) {
  return end.size() == prefix.size() && end.back() == '/' + 1 &&
         end.starts_with(prefix.substr(0, prefix.size() - 1));
}

// Returns the first prefix that `find` returns for an access of `txn`.
std::string_view FindInTxn(const kw_txn& txn, absl::FunctionRef<std::string_view(const auth::Touch&)> find) {
  std::string_view prefix;
  (void)auth::TouchesOf(txn, [&](const auth::Touch& touch) {
    prefix = find(touch);
    return prefix.empty() ? Outcome{} : Failure(KW_DETAIL_PREFIX_CLOSED);
  });
  return prefix;
}

}  // namespace

void ClosedPrefixes::Set(const kw_rule& rule) {
  if (rule.kind != KW_RULE_CLOSED_PREFIX || !IsClosablePrefix(ToView(rule.name))) return;
  const ClosedPrefix value = DecodeClosedPrefix(ToView(rule.value));
  AddIfOutermost(*all_.insert_or_assign(std::string(ToView(rule.name)), value).first);
}

void ClosedPrefixes::Remove(const kw_rule& rule) {
  if (rule.kind != KW_RULE_CLOSED_PREFIX) return;
  const std::string prefix(ToView(rule.name));
  all_.erase(prefix);
  if (outermost_.erase(prefix) == 0) return;
  for (auto inner = all_.lower_bound(prefix); inner != all_.end() && inner->first.starts_with(prefix);
       ++inner) {
    AddIfOutermost(*inner);
  }
}

void ClosedPrefixes::AddIfOutermost(const RulesByPrefix::value_type& rule) {
  const std::string& prefix = rule.first;
  if (const std::string_view outer = FindEnclosing(prefix); !outer.empty() && outer != prefix) return;
  outermost_.erase(outermost_.lower_bound(prefix), outermost_.lower_bound(FindPrefixEnd(prefix)));
  outermost_.insert(rule);
}

std::string_view ClosedPrefixes::FindEnclosing(std::string_view key, std::string_view end) const {
  const auto next = outermost_.upper_bound(key);
  if (next == outermost_.begin()) return {};
  const std::string_view prefix = std::prev(next)->first;
  if (!key.starts_with(prefix) || IsEmptyRange(key, end)) return {};
  return end.empty() || end.starts_with(prefix) || IsPrefixEnd(end, prefix) ? prefix : std::string_view();
}

ClosedPrefixes::RulesByPrefix::const_iterator ClosedPrefixes::FindFirstOverlapping(
    std::string_view key, std::string_view end) const {
  if (IsEmptyRange(key, end)) return outermost_.end();
  const auto next = outermost_.upper_bound(key);
  if (next != outermost_.begin() && key.starts_with(std::prev(next)->first)) return std::prev(next);
  return next != outermost_.end() && ReachesPrefix(end, next->first) ? next : outermost_.end();
}

std::string_view ClosedPrefixes::FindOverlapping(std::string_view key, std::string_view end) const {
  const auto found = FindFirstOverlapping(key, end);
  return found == outermost_.end() ? std::string_view() : found->first;
}

std::string_view ClosedPrefixes::FindUnpurged(kw_slice key, kw_slice end, int64_t next_revision) const {
  for (auto at = FindFirstOverlapping(ToView(key), ToView(end));
       at != outermost_.end() && ReachesPrefix(ToView(end), at->first); ++at) {
    if (!at->second.is_purged || next_revision <= at->second.purge_revision) return at->first;
  }
  return {};
}

std::string_view ClosedPrefixes::FindVisibleTo(const kw_request& request, int64_t revision) const {
  if (empty() || request.caller.kind == KW_CALLER_INTERNAL || (request.flags & KW_REQ_ACCEPTS_CLOSED) != 0)
    return {};
  if (request.kind == KW_REQ_RANGE) {
    const kw_range& range = reinterpret_cast<const kw_range_request&>(request).range;
    return FindUnpurged(range.key, range.end, revision + 1);
  }
  if (request.kind != KW_REQ_TXN) return {};
  return FindInTxn(reinterpret_cast<const kw_txn_request&>(request).txn, [&](const auth::Touch& touch) {
    return touch.right == auth::Right::kRead ? FindUnpurged(touch.key, touch.end, revision + 1) : "";
  });
}

std::string_view ClosedPrefixes::FindVisibleTo(const kw_watch& watch, int64_t revision) const {
  if (watch.caller.kind == KW_CALLER_INTERNAL || (watch.flags & KW_WATCH_ACCEPTS_CLOSED) != 0) return {};
  return FindUnpurged(watch.key, watch.end, watch.start_revision == 0 ? revision + 1 : watch.start_revision);
}

std::string_view ClosedPrefixes::FindRefusing(const kw_request& request, int64_t revision) const {
  if (empty()) return {};
  std::string_view prefix;
  if (request.kind == KW_REQ_TXN) {
    prefix = FindRefusing(reinterpret_cast<const kw_txn_request&>(request).txn);
  } else if (request.kind == KW_REQ_RANGE) {
    const kw_range& range = reinterpret_cast<const kw_range_request&>(request).range;
    prefix = FindEnclosing(ToView(range.key), ToView(range.end));
  }
  return prefix.empty() ? FindVisibleTo(request, revision) : prefix;
}

std::string_view ClosedPrefixes::FindRefusing(const kw_txn& txn) const {
  return FindInTxn(txn, [this](const auth::Touch& touch) {
    if (touch.right == auth::Right::kWrite) return FindOverlapping(ToView(touch.key), ToView(touch.end));
    return touch.right == auth::Right::kRead ? FindEnclosing(ToView(touch.key), ToView(touch.end)) : "";
  });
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

std::string_view ClosedPrefixes::FindEnclosingLease(const mvcc::AttachedKeys& keys, const kw_txn& txn) const {
  return FindInTxn(txn, [&](const auth::Touch& touch) {
    return touch.lease != 0 ? FindEnclosingLease(keys, touch.lease) : "";
  });
}

std::string ExplainClosedPrefix(std::string_view prefix) {
  return "keyway: prefix is closed: " + QuotePrefix(prefix) +
         ". Use the cluster that its keys are moving to, or a range without them. See `keywayctl prefix "
         "list`";
}

std::string ExplainClosedLease(std::string_view prefix) {
  return "keyway: prefix is closed: " + QuotePrefix(prefix) +
         " holds keys of this lease. Let the lease expire, or revoke it after `keywayctl prefix purge`";
}

std::string ExplainClosedLeaseUse(std::string_view prefix) {
  return "keyway: prefix is closed: " + QuotePrefix(prefix) +
         " holds the keys of this lease, which will expire. Use a new lease";
}

}  // namespace keyway::core
