// SPDX-License-Identifier: Apache-2.0
//
// ClosedPrefixes indexes the rules of kind KW_RULE_CLOSED_PREFIX, and finds the one that refuses a request. kw_rule_request
// describes the rule, and docs/adr/0047-a-prefix-is-closed-by-a-replicated-rule.md gives the reasons. The results depend only
// on the replicated state, and are part of the feature "closed-prefixes". [core]
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "kernel/mvcc/lease_keys.h"
#include "keyway/closed_prefix.h"
#include "keyway/kernel.h"

namespace keyway::core {

// Each Find function returns a closed prefix, or an empty text if there is none. Of nested prefixes, it returns the outermost.
// The result is valid until the next change. `key` and `end` are as in kw_range, and an empty range matches no prefix.
class ClosedPrefixes {
 public:
  // These ignore rules of other kinds. A rule with a malformed name, which only a backup can bring, has no effect.
  void Set(const kw_rule& rule);
  void Remove(const kw_rule& rule);

  [[nodiscard]] bool empty() const { return outermost_.empty(); }
  // Returns whether exactly this prefix has a rule.
  [[nodiscard]] bool HasRule(std::string_view prefix) const { return all_.contains(prefix); }
  // Finds the prefix that holds the whole range. It refuses a read or a watch of that range.
  [[nodiscard]] std::string_view FindEnclosing(std::string_view key, std::string_view end = {}) const;
  // Finds the first prefix that overlaps the range. It refuses a write of that range.
  [[nodiscard]] std::string_view FindOverlapping(std::string_view key, std::string_view end) const;
  // Finds a prefix that refuses a comparison or an operation of `txn`, in any branch and at any depth.
  [[nodiscard]] std::string_view FindRefusing(const kw_txn& txn) const;
  // These two find a prefix whose outdated keys, or their purge, a client would see through a wider range. `revision` is the
  // store's. They find none for internal callers, and for clients that accept closed prefixes.
  [[nodiscard]] std::string_view FindVisibleTo(const kw_request& request, int64_t revision) const;
  [[nodiscard]] std::string_view FindVisibleTo(const kw_watch& watch, int64_t revision) const;
  // Finds a prefix that refuses a range or a transaction for any of the reasons above.
  [[nodiscard]] std::string_view FindRefusing(const kw_request& request, int64_t revision) const;
  // Finds a prefix that holds a key of `lease`, at or after `*cursor`. It returns nothing if `lookups_max` did not suffice, and
  // must then be called again with the same cursor. The total cost grows with the prefixes or the keys, whichever are fewer.
  [[nodiscard]] std::optional<std::string_view> FindHoldingLease(const mvcc::AttachedKeys& keys,
                                                                 int64_t lease, std::string* cursor,
                                                                 size_t lookups_max) const;
  // Finds the prefix of the first key of `lease`, if all its keys are closed. Such a lease is closed too, and is not renewed.
  // With the feature "closed-leases", only a reopening changes that: the lease accepts no other key, and the purge revokes it.
  // The cost grows with the prefixes that hold its keys.
  [[nodiscard]] std::string_view FindEnclosingLease(const mvcc::AttachedKeys& keys, int64_t lease) const;
  // Finds the prefix of a closed lease to which any branch of `txn` would attach a key.
  [[nodiscard]] std::string_view FindEnclosingLease(const mvcc::AttachedKeys& keys, const kw_txn& txn) const;

 private:
  using RulesByPrefix = std::map<std::string, ClosedPrefix, std::less<>>;

  void AddIfOutermost(const RulesByPrefix::value_type& rule);
  // Returns the first of the outermost prefixes that overlaps the range, or their end.
  [[nodiscard]] RulesByPrefix::const_iterator FindFirstOverlapping(std::string_view key,
                                                                   std::string_view end) const;
  // Finds a prefix that overlaps the range, and that was not purged before `next_revision`.
  [[nodiscard]] std::string_view FindUnpurged(kw_slice key, kw_slice end, int64_t next_revision) const;

  RulesByPrefix all_;
  // These are disjoint, so one lookup finds the prefix of a key.
  RulesByPrefix outermost_;
};

// These return the messages for KW_DETAIL_PREFIX_CLOSED.
std::string ExplainClosedPrefix(std::string_view prefix);
std::string ExplainClosedLease(std::string_view prefix);
std::string ExplainClosedLeaseUse(std::string_view prefix);

}  // namespace keyway::core
