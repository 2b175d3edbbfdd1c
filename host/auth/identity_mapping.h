// SPDX-License-Identifier: Apache-2.0
//
// The rules of one [[auth]] section that map external identities to roles and stored users (KW_MAPPING_FIELDS).
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "host/config/schema.h"
#include "keyway/abi.h"

namespace keyway {

// Immutable after Read(), so any thread may use it.
class IdentityMapping {
 public:
  // Reads the options that the plugin declares. `label` names the section in `errors`.
  static IdentityMapping Read(const Options& options, std::string_view label,
                              std::vector<ConfigError>* errors);

  // Returns whether the plugin declares the option `key` for the host, which can change it at runtime.
  static bool IsLiveOption(const kw_descriptor& plugin, std::string_view key);

  [[nodiscard]] const std::string& name_prefix() const { return name_prefix_; }
  [[nodiscard]] bool HasRuleForGroup(std::string_view group) const { return group_roles_.contains(group); }

  // Returns kw_caller.name for the identity, or an empty text if no rule matches.
  [[nodiscard]] std::string EncodeCaller(const std::string& full_name,
                                         const std::vector<std::string>& groups) const;

 private:
  using Roles = std::set<std::string_view>;  // The elements point into the mapping.
  using Rules = std::multimap<std::string, std::string, std::less<>>;

  static void AddRoles(const Rules& rules, std::string_view key, Roles* roles);

  Rules group_roles_, name_roles_, name_users_;
  std::string name_prefix_ = "external:";
};

}  // namespace keyway
