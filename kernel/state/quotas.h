// SPDX-License-Identifier: Apache-2.0
//
// Quotas holds the rules of kind KW_RULE_QUOTA in parsed form, and finds those that apply to a key. kw_rule_request
// describes their text. The meaning of that text is part of the feature "prefix-quotas", because all members must refuse
// the same writes. [core]
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "absl/functional/function_ref.h"
#include "kernel/mvcc/index_node.h"
#include "keyway/kernel.h"

namespace keyway::core {

struct Quota {
  std::string prefix;
  bool is_for_each_child = false;
  bool is_report_only = false;
  int64_t keys_max = 0, bytes_max = 0;  // 0 means no limit.
  int64_t initial_bytes = 0;            // The usage when the rule was set, if that was above `bytes_max`.
  uint32_t id = 0;                      // See kw_quota.
  uint64_t violations = 0;              // It is local to this member.
};

// Returns nothing if the name or the value is malformed, or if the rule sets no limit.
std::optional<Quota> ParseQuota(const kw_rule& rule);

// Returns the child of `prefix` that holds `key`: the key up to a "/" that follows the prefix and at least one more
// byte. The result is empty if the key has no such "/".
std::string_view FindChild(std::string_view prefix, std::string_view key);

class Quotas {
 public:
  struct PrefixRules {
    std::optional<Quota> whole, each_child;
  };
  using RulesByPrefix = std::map<std::string, PrefixRules, std::less<>>;

  // These ignore rules of other kinds. A malformed rule, which only a backup can bring, has no effect.
  void Set(const kw_rule& rule);
  void Remove(const kw_rule& rule);

  const RulesByPrefix& by_prefix() const { return by_prefix_; }
  // Returns whether `child` has a rule of its own, which takes the place of the rule for each child.
  bool IsOverridden(const Quota& each_child, std::string_view child) const;
  // Calls `visit` for each rule that applies to `key`, with the prefix whose usage it limits. That is a part of `key`.
  void VisitRules(std::string_view key, absl::FunctionRef<void(std::string_view scope, Quota* quota)> visit);

  // Upper bounds of the usage of recently written prefixes. They save the exact count far from a limit, and never change
  // a result. The caller must add the growth of every put to the bounds of its scopes.
  mvcc::KeyTotals* FindUsageBound(std::string_view scope);
  void SetUsageBound(std::string_view scope, const mvcc::KeyTotals& bound);

 private:
  RulesByPrefix by_prefix_;
  absl::flat_hash_map<std::string, mvcc::KeyTotals> usage_bounds_;
};

}  // namespace keyway::core
