// SPDX-License-Identifier: Apache-2.0
//
// Rules are replicated entries outside the key space, such as cluster settings. Each has a kind, a name and a value,
// none of which this class interprets. docs/adr/0034-cluster-settings-are-replicated-rules.md gives the reasons.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "kernel/base/outcome.h"
#include "keyway/kernel.h"

namespace keyway::core {

// Returns whether the rule has a kind and a name, and its name and value are within their size limits.
bool IsValidRule(const kw_rule& rule);

// The key and the value of a rule's item in its table. store_format.h has the layout.
std::string MakeRuleKey(const kw_rule& rule);
std::string EncodeRule(const kw_rule& rule);
// The result points into `value`. Returns nothing if the item is damaged.
std::optional<kw_rule> DecodeRule(std::string_view key, std::string_view value);

class Rules {
 public:
  using ValuesByName = std::map<std::string, std::string>;

  const ValuesByName& OfKind(uint32_t kind) const;
  const std::map<uint32_t, ValuesByName>& by_kind() const { return by_kind_; }
  // Returns the stored rule with the kind and name of `rule`. It is valid until the next change.
  std::optional<kw_rule> Find(const kw_rule& rule) const;

  // Adds or replaces a valid rule. Fails with TOO_MANY_RULES if the table would exceed its limits.
  Outcome Set(const kw_rule& rule);
  void Remove(const kw_rule& rule);

 private:
  std::map<uint32_t, ValuesByName> by_kind_;
  size_t count_ = 0;
  size_t bytes_ = 0;  // Of all names and values.
};

}  // namespace keyway::core
