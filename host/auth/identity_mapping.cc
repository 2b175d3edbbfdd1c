// SPDX-License-Identifier: Apache-2.0
#include "host/auth/identity_mapping.h"

#include <algorithm>
#include <span>

#include "absl/strings/str_cat.h"
#include "kernel/base/sha256.h"
#include "keyway/authenticator.h"

namespace keyway {
namespace {

// Returns the form in which an authenticator reports a name that is too long for kw_principal: the characters in its first
// 176 bytes, "#sha256:" and its digest. See docs/extend/authenticator.md.
std::string ShortenName(const std::string& name) {
  if (name.size() <= sizeof(kw_principal::name)) return name;
  size_t kept = 176;
  while (kept > 0 && (static_cast<unsigned char>(name[kept]) & 0xc0) == 0x80) --kept;
  return absl::StrCat(name.substr(0, kept), "#sha256:", Sha256(name).Hex());
}

}  // namespace

IdentityMapping IdentityMapping::Read(const Options& options, std::string_view label,
                                      std::vector<ConfigError>* errors) {
  IdentityMapping mapping;
  const auto fail = [&](const Option& option, size_t index, const std::string& text) {
    errors->push_back({index < option.places.size() ? option.places[index] : SourcePlace{},
                       absl::StrCat(std::string(label), ".", option.key, ": ", text)});
  };
  const auto read = [&](const char* key, const char* form, Rules* rules) {
    const Option* const option = options.Find(key);
    for (size_t i = 0; option != nullptr && i < option->values.size(); ++i) {
      const std::string& rule = option->values[i];
      // The last sign separates the parts, because LDAP group names contain equals signs.
      const size_t sign = rule.rfind('=');
      const std::string subject =
          rules == &mapping.group_roles_ ? rule.substr(0, sign) : ShortenName(rule.substr(0, sign));
      if (sign == std::string::npos || sign == 0 || sign + 1 == rule.size() || rule[sign - 1] == ' ' ||
          rule[sign + 1] == ' ' || rule.find('\0') != std::string::npos) {
        fail(*option, i,
             absl::StrCat("expected ", form, " without spaces around the sign, got \"", rule, "\""));
      } else if (rules == &mapping.name_users_ && rules->contains(subject)) {
        fail(*option, i,
             absl::StrCat("\"", rule.substr(0, sign), "\" is mapped to a user twice; remove one rule"));
      } else {
        rules->emplace(subject, rule.substr(sign + 1));
      }
    }
  };
  read("group_roles", "GROUP=ROLE", &mapping.group_roles_);
  read("name_roles", "NAME=ROLE", &mapping.name_roles_);
  read("name_users", "NAME=USER", &mapping.name_users_);
  if (const Option* prefix = options.Find("name_prefix"); prefix != nullptr && !prefix->values.empty()) {
    mapping.name_prefix_ = prefix->values[0];
    if (mapping.name_prefix_.find('\0') != std::string::npos)
      fail(*prefix, 0, "must not contain a zero byte");
  }
  return mapping;
}

void IdentityMapping::AddRoles(const Rules& rules, std::string_view key, Roles* roles) {
  for (auto [rule, end] = rules.equal_range(key); rule != end; ++rule) roles->insert(rule->second);
}

bool IdentityMapping::IsLiveOption(const kw_descriptor& plugin, std::string_view key) {
  static constexpr kw_config_field kMappingFields[] = {KW_MAPPING_FIELDS};
  static constexpr kw_config_field kLoginFields[] = {KW_LOGIN_FIELDS};
  const auto is_declared = [&](const kw_config_field& wanted) {
    return std::ranges::any_of(std::span(plugin.fields, plugin.field_count), [&](const kw_config_field& own) {
      return std::string_view(own.key) == wanted.key && std::string_view(own.type) == wanted.type;
    });
  };
  // A plugin that has only some of the names may give them its own meaning.
  const auto is_among = [&](std::span<const kw_config_field> fields) {
    return std::ranges::any_of(fields, [&](const kw_config_field& field) { return field.key == key; }) &&
           std::ranges::all_of(fields, is_declared);
  };
  return key != "name_prefix" && (is_among(kMappingFields) || is_among(kLoginFields));
}

std::string IdentityMapping::EncodeCaller(const std::string& full_name,
                                          const std::vector<std::string>& groups) const {
  const std::string name = ShortenName(full_name);
  Roles roles;
  for (const std::string& group : groups) AddRoles(group_roles_, group, &roles);
  AddRoles(name_roles_, name, &roles);
  const auto user = name_users_.find(name);
  if (roles.empty() && user == name_users_.end()) return "";
  std::string caller = name_prefix_;
  caller.append(name).push_back('\0');
  if (user != name_users_.end()) caller.append(user->second);
  caller.push_back('\0');
  for (const std::string_view role : roles) caller.append(role).push_back('\0');
  return caller;
}

}  // namespace keyway
