// SPDX-License-Identifier: Apache-2.0
#include "host/live/issuer_settings.h"

#include <algorithm>
#include <map>
#include <string_view>
#include <utility>

#include "absl/strings/str_cat.h"

namespace keyway {
namespace {

constexpr std::string_view kAuthorityMark = "\n# set for ";
constexpr std::string_view kOtherAuthorityMark = "\n# beside ";
constexpr char kFormerPrefix[] = "former.";

std::string_view GetOptionKey(std::string_view name) { return name.substr(name.rfind('.') + 1); }

// An authority starts with the ID of its plugin.
bool IsSamePlugin(std::string_view authority, std::string_view other) {
  return authority.substr(0, authority.find(' ')) == other.substr(0, other.find(' '));
}

// Returns whether the stored name of a setting already selects the right option of `own`, or no issuer is involved.
bool IsInPlace(const OptionTable& own, const std::string& name, const std::string& authority) {
  const NamedOption* const entry = FindOption(own, name);
  return authority.empty() ||
         (entry != nullptr && (entry->authority.empty() || entry->authority == authority));
}

struct SettingNames {
  std::map<std::string, std::string> placed, unplaced;  // Both map a member's own names to the stored names.
};

SettingNames TranslateNames(const OptionTable& own, const core::ClusterSettings& stored) {
  SettingNames names;
  std::map<std::string, std::string> moved;  // Authorities by stored name.
  for (const auto& [name, text] : stored) {
    std::string authority = SplitStoredSetting(text).authority;
    if (IsInPlace(own, name, authority)) {
      names.placed[name] = name;
    } else {
      moved[name] = std::move(authority);
    }
  }
  for (const auto& [name, authority] : moved) {
    std::vector<std::string> targets;
    for (const NamedOption& entry : own) {
      if (entry.authority == authority && entry.option.key == GetOptionKey(name) &&
          !names.placed.contains(entry.Name())) {
        targets.push_back(entry.Name());
      }
    }
    if (targets.size() == 1) {
      names.placed[targets.front()] = name;
    } else {
      names.unplaced[FindOption(own, name) == nullptr ? name : kFormerPrefix + name] = name;
    }
  }
  return names;
}

}  // namespace

StoredSetting SplitStoredSetting(const std::string& stored) {
  size_t mark = stored.rfind(kAuthorityMark);
  if (mark == std::string::npos) return {.value = stored};
  StoredSetting setting = {.value = stored.substr(0, mark),
                           .authority = stored.substr(mark + kAuthorityMark.size())};
  while (setting.value.starts_with('[') &&
         (mark = setting.value.rfind(kOtherAuthorityMark)) != std::string::npos) {
    setting.other_authorities.push_back(setting.value.substr(mark + kOtherAuthorityMark.size()));
    setting.value.erase(mark);
  }
  return setting;
}

std::string BindToIssuer(const OptionTable& own, const NamedOption& entry, std::string value) {
  for (const NamedOption& other : own) {
    if (entry.option.is_list && other.option.key == entry.option.key && other.authority != entry.authority &&
        IsSamePlugin(other.authority, entry.authority)) {
      value.append(kOtherAuthorityMark).append(other.authority);
    }
  }
  return value.append(kAuthorityMark).append(entry.authority);
}

core::ClusterSettings RenameByIssuer(const OptionTable& own, const core::ClusterSettings& stored) {
  SettingNames names = TranslateNames(own, stored);
  names.placed.merge(names.unplaced);
  core::ClusterSettings renamed;
  for (const auto& [name, stored_name] : names.placed) renamed[name] = stored.at(stored_name);
  return renamed;
}

std::string ChooseStoredName(const OptionTable& own, const core::ClusterSettings& stored,
                             const std::string& name, bool is_removal) {
  const SettingNames names = TranslateNames(own, stored);
  if (const auto found = names.placed.find(name); found != names.placed.end()) return found->second;
  if (is_removal) {
    if (const auto found = names.unplaced.find(name); found != names.unplaced.end()) return found->second;
    // A setting can also be reset under the name with which it was set, unless another section uses it.
    if (FindOption(own, name) == nullptr || names.unplaced.contains(kFormerPrefix + name)) return name;
  }
  std::string unused = name;
  const size_t dot = std::min(name.rfind('.'), name.size());
  for (int number = 2; stored.contains(unused); ++number)
    unused = absl::StrCat(name.substr(0, dot), "_", number, name.substr(dot));
  return unused;
}

std::vector<std::string> ListDoubtfulOptions(const OptionTable& own, const core::ClusterSettings& settings,
                                             const std::string& name) {
  const StoredSetting setting = SplitStoredSetting(settings.at(name));
  if (IsInPlace(own, name, setting.authority)) return {};
  const bool has_issuer = std::ranges::count(own, setting.authority, &NamedOption::authority) != 0;
  std::vector<std::string> names;
  for (const NamedOption& entry : own) {
    if (entry.option.key != GetOptionKey(name) || !IsSamePlugin(entry.authority, setting.authority)) continue;
    const auto applied = settings.find(entry.Name());
    const bool is_conflict =
        entry.authority == setting.authority &&
        (applied == settings.end() || SplitStoredSetting(applied->second).value != setting.value);
    const bool may_be_renamed = !has_issuer && applied == settings.end() &&
                                std::ranges::count(setting.other_authorities, entry.authority) == 0;
    if (is_conflict || may_be_renamed) names.push_back(entry.Name());
  }
  return names;
}

}  // namespace keyway
