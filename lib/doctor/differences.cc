// SPDX-License-Identifier: Apache-2.0
//
// Compares the plugins and the options of all members. A difference that affects access or data is a finding, and any
// other is a note. Members send secrets as "***", so only their presence is compared.
#include <fnmatch.h>

#include <algorithm>
#include <map>
#include <span>
#include <string>

#include "doctor/rules.h"
#include "doctor/settings.h"

namespace keyway::doctor {
namespace {

// The patterns match "SECTION.KEY" for the node's options, and "SECTION.PLUGIN" or "SECTION.PLUGIN.KEY" for a plugin.
// clang-format off
constexpr const char* kMeantToDiffer[] = {
    "node.name", "node.data_dir", "*.dir", "*listen", "*.listen_urls", "*advertise*_urls", "*.host_names", "*.instance_id",
    "cluster.state", "cluster.initial_*", "cluster.restore_*", "cluster.join_only", "cluster.site",
    "cluster.leader_priority", "cluster.read_replica", "cluster.members", "cluster.standby_peer_urls", "*.token_file"};
constexpr const char* kAccessOrData[] = {
    "auth.*", "admission.*", "observer.audit-*", "limits.*", "compaction.*", "cluster.strict_reconfig_check",
    "encryption.backups", "encryption.allow_clear_members", "*.peer_name_check", "storage.*-memory", "log.*-memory",
    "backup.*every", "backup.*.keep", "backup.*.retention", "backup.*.members", "http.*.read_only", "*.secret_prefixes",
    "api.*.max_re*_bytes", "*.json_gateway", "*.cors_origins", "*.host_names_enforced", "*.streams_end_with_token",
    "*.console_certificate_login"};
// These exceptions only tune a plugin, or have a finding of their own.
constexpr const char* kHarmless[] = {
    "*timeout", "*_interval", "*.threads", "*.connections", "*.queue_size", "*.cache_bytes", "*.bcrypt_cost",
    "*.file_bytes", "*crl_file", "*.rate-limit*"};
// clang-format on

bool MatchesAny(std::span<const char* const> patterns, const std::string& name) {
  return std::ranges::any_of(patterns,
                             [&](const char* pattern) { return fnmatch(pattern, name.c_str(), 0) == 0; });
}

struct Comparison {
  std::map<std::string, std::string> members_by_value;
  bool is_chosen = false;  // Defaults alone may differ, because they depend on the machine and the release.
  std::string setting;     // The option's name as a cluster setting, which it may or may not be.
};
using Comparisons = std::map<std::string, Comparison>;

// A member that lacks an option runs another release, and is left out.
void AddOptions(const MemberView& member, const Options& options, const std::string& prefix,
                const std::string& setting_prefix, Comparisons* all) {
  for (const keywaypb::PluginOption& option : options) {
    std::string value = Joined(std::set<std::string>(option.values().begin(), option.values().end()));
    if (value.empty() || (value == "***" && option.is_default())) {
      value = "not set";
    } else if (value == "***" || option.key().ends_with("_file") || option.key().ends_with("socket") ||
               option.key().ends_with("_key")) {
      value = "set";  // Each machine may have its own paths and credentials.
    }
    Comparison& comparison = (*all)[prefix + option.key()];
    comparison.members_by_value[value] += " " + member.name();
    comparison.is_chosen = comparison.is_chosen || !option.is_default();
    comparison.setting = setting_prefix + option.key();
  }
}

Comparisons CompareFiles(const Survey& survey) {
  Comparisons all;
  std::map<std::string, std::set<const MemberView*>> members_by_plugin;
  for (const MemberView& member : survey.members) {
    AddOptions(member, member.node_options, "", "", &all);
    std::map<std::string, int> counts;
    const auto number = [&](const std::string& name) {
      return ++counts[name] == 1 ? name : name + "-" + std::to_string(counts[name]);
    };
    for (const keywaypb::PluginInfo& plugin : member.plugins) {
      const std::string kind = plugin.section().substr(0, plugin.section().find_first_of("[."));
      const std::string name = number(kind + "." + plugin.id());
      const bool is_single = kind == "storage" || kind == "log" || kind == "transport" || kind == "backup";
      members_by_plugin[name].insert(&member);
      AddOptions(member, plugin.options(), name + ".", (is_single ? kind : number(plugin.id())) + ".", &all);
    }
  }
  for (const auto& [name, members] : members_by_plugin) {
    all[name].is_chosen = true;
    for (const MemberView& member : survey.members) {
      if (!member.plugins.empty())
        all[name].members_by_value[members.contains(&member) ? "loaded" : "not loaded"] +=
            " " + member.name();
    }
  }
  return all;
}

// Replaces the values of the files with those in force. A member that lacks a cluster setting has its own finding, or lags.
void UseLiveValues(const Survey& survey, const keywaypb::Setting& setting, Comparison* comparison) {
  if (setting.is_hidden() && !setting.is_set()) return;
  comparison->members_by_value.clear();
  comparison->is_chosen = !setting.is_set();
  for (const keywaypb::MemberSetting& member : setting.members()) {
    if (member.source() == "cluster") comparison->is_chosen = false;
    if (member.error().empty())
      comparison->members_by_value[member.value()] +=
          " " + FindMemberName(survey.settings, member.member_id());
  }
}

// Key files are not compared, but their effect shows. A member that lags may not know a token yet.
void CheckTokens(const Survey& survey, Diagnosis* diagnosis) {
  std::map<std::string, std::string> groups;
  for (const MemberView& member : survey.members) {
    if (member.read_error != "") return;
    groups[member.refuses_token ? "refused" : "accepted"] += " " + member.name();
  }
  if (groups.size() < 2) return;
  diagnosis->Add(Cause::kSettingsDiffer, "cluster",
                 "has members that refuse each other's tokens (" + ListGroups(groups) + ")",
                 "Give all members the same [[auth]] sections and the same JWT keys");
}

}  // namespace

void CheckDifferences(const Survey& survey, Diagnosis* diagnosis) {
  Comparisons all = CompareFiles(survey);
  const auto& settings = survey.settings.settings();
  for (const keywaypb::Setting& setting : settings) {
    // A caller without the role root sees the settings, but not the options of the files.
    if (std::ranges::none_of(all, [&](const auto& one) { return one.second.setting == setting.name(); }))
      all[setting.name()].setting = setting.name();
  }
  for (auto& [name, comparison] : all) {
    const auto setting = std::ranges::find(settings, comparison.setting, &keywaypb::Setting::name);
    const bool is_live = setting != settings.end();
    if (is_live) UseLiveValues(survey, *setting, &comparison);
    if (!comparison.is_chosen || comparison.members_by_value.size() < 2 || MatchesAny(kMeantToDiffer, name))
      continue;
    const std::string text = "has members that differ in " + (is_live ? comparison.setting : name) + " (" +
                             ListGroups(comparison.members_by_value) + ")";
    if (!MatchesAny(kAccessOrData, name) || MatchesAny(kHarmless, name)) {
      diagnosis->AddNote("cluster", text);
      continue;
    }
    diagnosis->Add(
        Cause::kSettingsDiffer, "cluster", text,
        is_live ? "Run `keywayctl settings set " + comparison.setting +
                      " VALUE`, or give their files the same value and run `keywayctl reload --cluster`"
                : "Make their configuration files agree, and restart the changed members one at a time");
  }
  CheckTokens(survey, diagnosis);
}

}  // namespace keyway::doctor
