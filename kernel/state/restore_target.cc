// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/restore_target.h"

#include <algorithm>
#include <string_view>

#include "kernel/auth/coding.h"
#include "kernel/base/check.h"
#include "kernel/base/limits.h"
#include "keyway/ended_token.h"
#include "keyway/migration.h"

namespace keyway::core {
namespace {

// Returns the entries of `wanted` that differ from `current`, and an empty one for each name that only `current` has.
template <typename Name, typename Value, typename Current, typename IsSame>
std::map<Name, std::optional<Value>> ListDifferences(const Current& current,
                                                     const std::map<Name, Value>& wanted, IsSame is_same) {
  std::map<Name, std::optional<Value>> differences;
  for (const auto& [name, value] : current) {
    if (!wanted.contains(name)) differences[name] = std::nullopt;
  }
  for (const auto& [name, value] : wanted) {
    const auto known = current.find(name);
    if (known == current.end() || !is_same(known->second, value)) differences[name] = value;
  }
  return differences;
}

std::map<std::string, auth::User> ListWantedUsers(const auth::Users& users, const restore::Target& target) {
  std::map<std::string, auth::User> wanted;
  for (const restore::User& user : target.users) {
    std::vector<std::string> roles = user.roles;
    std::erase_if(roles, [](const std::string& role) { return role.starts_with(migration::kRolePrefix); });
    std::ranges::sort(roles);
    wanted[user.name] = {
        .secret = user.secret, .no_password = user.has_no_password, .roles = std::move(roles)};
  }
  const auth::User* const root = users.FindUser(auth::kRoot);
  if (users.is_enabled() && root != nullptr) wanted[std::string(auth::kRoot)] = *root;
  return wanted;
}

std::map<std::string, auth::Role> ListWantedRoles(const auth::Users& users, const restore::Target& target) {
  std::map<std::string, auth::Role> wanted;
  for (const restore::Role& role : target.roles) {
    if (role.name.starts_with(migration::kRolePrefix)) continue;
    std::vector<auth::Permission>& permissions = (wanted[role.name] = {}).permissions;
    for (const auto& [kind, key, end] : role.permissions) permissions.push_back({kind, key, end});
    std::ranges::stable_sort(permissions, {}, &auth::Permission::key);
  }
  for (const auto& [name, role] : users.roles()) {
    if (name.starts_with(migration::kRolePrefix) || (users.is_enabled() && name == auth::kRoot))
      wanted.emplace(name, role);
  }
  return wanted;
}

// A restore leaves these rules as they are. It must not revive a token that a logout has ended.
bool IsKernelRule(uint32_t kind) {
  return kind == KW_RULE_FAILOVER || kind == KW_RULE_HISTORY || kind == KW_RULE_RESTORE ||
         kind == kRuleEndedToken;
}

// Returns false if a rule is invalid, or if there are too many.
bool CompareRules(const Rules& rules, const restore::Target& target, TargetChanges* changes) {
  std::map<std::pair<uint32_t, std::string>, std::string> current;
  std::map<std::pair<uint32_t, std::string>, std::string> wanted;
  for (const restore::Rule& rule : target.rules) {
    if (!IsKernelRule(rule.kind)) wanted[{rule.kind, rule.name}] = rule.value;
  }
  for (const auto& [kind, values] : rules.by_kind()) {
    for (const auto& [name, value] : values) {
      current[{kind, name}] = value;
      if (IsKernelRule(kind) || kind == KW_RULE_CLOSED_PREFIX) wanted[{kind, name}] = value;
    }
  }
  changes->rules = ListDifferences(current, wanted, std::equal_to());
  Rules result;
  return std::ranges::all_of(wanted, [&result](const auto& item) {
    const kw_rule rule = {
        .kind = item.first.first, .name = ToSlice(item.first.second), .value = ToSlice(item.second)};
    return IsValidRule(rule) && result.Set(rule).ok();
  });
}

template <typename Entries>
bool AreValid(const Entries& entries) {
  return std::ranges::all_of(entries, [](const auto& item) {
    return !item.first.empty() && auth::Encode(item.first, item.second).size() <= kRequestBytesBase;
  });
}

}  // namespace

std::expected<TargetChanges, std::string> CompareTarget(const State& state, const restore::Target& target) {
  const std::map<std::string, auth::User> users = ListWantedUsers(state.users, target);
  const std::map<std::string, auth::Role> roles = ListWantedRoles(state.users, target);
  if (!AreValid(users) || !AreValid(roles))
    return std::unexpected("the backup has a user or a role that is invalid or too large");
  TargetChanges changes;
  changes.users = ListDifferences(state.users.users(), users, [](const auth::User& a, const auth::User& b) {
    return a.secret == b.secret && a.no_password == b.no_password && a.roles == b.roles;
  });
  changes.roles = ListDifferences(state.users.roles(), roles, [](const auth::Role& a, const auth::Role& b) {
    return a.permissions == b.permissions;
  });
  changes.enables_auth = target.is_auth_enabled && !state.users.is_enabled();
  const auto root = users.find(std::string(auth::kRoot));
  if (changes.enables_auth && (root == users.end() || !root->second.HasRole(auth::kRoot))) {
    return std::unexpected("the backup has authentication enabled, but no user root with the role root");
  }
  if (!CompareRules(state.rules, target, &changes)) {
    return std::unexpected(
        "the backup has an invalid rule, or more rules than fit beside the closed prefixes");
  }
  return changes;
}

void ApplyTargetChanges(const TargetChanges& changes, State* state) {
  for (const auto& [name, role] : changes.roles)
    state->users.RestoreRole(name, role.has_value() ? &*role : nullptr);
  for (const auto& [name, user] : changes.users)
    state->users.RestoreUser(name, user.has_value() ? &*user : nullptr);
  state->SaveUsers();
  if (changes.enables_auth) KW_CHECK(state->ApplyAuthChange({.kind = auth::ChangeKind::kEnable}).ok());
  // All old values go first, so that the limits hold at every step.
  for (const auto& [id, value] : changes.rules)
    state->RemoveRule({.kind = id.first, .name = ToSlice(id.second)});
  for (const auto& [id, value] : changes.rules) {
    if (value.has_value())
      KW_CHECK(state->SetRule({.kind = id.first, .name = ToSlice(id.second), .value = ToSlice(*value)}).ok());
  }
}

}  // namespace keyway::core
