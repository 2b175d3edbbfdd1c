// SPDX-License-Identifier: Apache-2.0
//
// The rules for releases, clocks and plugins that should be alike on all members.
#include <algorithm>
#include <cstdlib>
#include <map>
#include <string>
#include <vector>

#include "doctor/rules.h"
#include "doctor/settings.h"
#include "text/path_warning.h"

namespace keyway::doctor {
namespace {

constexpr int64_t kClockSecondsMax = 2;  // HTTP tells the time in whole seconds.

void CheckInitialAuth(const MemberView& member, Diagnosis* diagnosis) {
  const auto demands_auth = [](const keywaypb::PluginOption& option) {
    const std::string value = option.values().empty() ? "" : option.values(0);
    return (option.key() == "cluster.initial_auth" && value == "true") ||
           (option.key() == "cluster.initial_root_password_file" && !value.empty());
  };
  if (member.metrics.Sum("keyway_auth_enabled") != 0.0 ||
      std::ranges::none_of(member.node_options, demands_auth))
    return;
  diagnosis->Add(Cause::kCannotRestart, member.name(),
                 "serves every client and would refuse to start again, because authentication is disabled "
                 "although its configuration demands it",
                 "Run `keywayctl auth enable`. To keep authentication disabled, remove initial_auth and "
                 "initial_root_password_file from [cluster], and restart the member");
}

void CheckLimits(const MemberView& member, Diagnosis* diagnosis) {
  if (member.Count("keyway_admission_unenforced_rules") <= 0) return;
  diagnosis->Add(
      Cause::kLimitsUnenforced, member.name(), "does not enforce the cluster's rate limits",
      "Install or enable the plugin rate-limit on it, or remove the rules that `keywayctl limit list "
      "--all` shows");
}

void CheckClock(const MemberView& member, Diagnosis* diagnosis) {
  const int64_t ahead_s = member.clock_ahead_s;
  if (std::abs(ahead_s) <= kClockSecondsMax) return;
  diagnosis->Add(Cause::kClockSkew, member.name(),
                 "has a clock that is " + std::to_string(std::abs(ahead_s)) + " s " +
                     (ahead_s < 0 ? "behind" : "ahead of") + " this machine's",
                 "Synchronize both clocks with NTP. Certificate checks and log timestamps depend on them");
}

void NoteUnexpandedPaths(const MemberView& member, const std::string& prefix, const Options& options,
                         Diagnosis* diagnosis) {
  for (const keywaypb::PluginOption& option : options) {
    if (option.is_default()) continue;
    for (const std::string& value : option.values()) {
      if (const auto warning = FindPathWarning(value, IsPathName(option.key())))
        diagnosis->AddNote(member.name(),
                           "has a doubtful path in " + prefix + option.key() + ": " + *warning);
    }
  }
}

// Members may have other engines, but not other releases of a plugin, nor transports that do not mix.
void CheckVersions(const Survey& survey, Diagnosis* diagnosis) {
  std::map<std::string, std::map<std::string, std::string>> seen;  // Members by component and version.
  for (const MemberView& member : survey.members) {
    if (!member.answers()) continue;
    if (!member.status.version().empty()) seen["etcd's API"][member.status.version()] += " " + member.name();
    for (const keywaypb::PluginInfo& plugin : member.plugins) {
      seen["plugin " + plugin.id()][plugin.version()] += " " + member.name();
      if (plugin.section() == "transport") seen["transport"][plugin.id()] += " " + member.name();
    }
  }
  std::vector<std::string> differences;
  for (const auto& [what, versions] : seen) {
    if (versions.size() > 1) differences.push_back(what + " (" + ListGroups(versions) + ")");
  }
  if (differences.empty()) return;
  diagnosis->Add(
      Cause::kVersionsDiffer, "cluster", "has members that differ in " + Joined(differences, ", "),
      "Bring all members to the same release, one at a time. See /usr/share/doc/keyway/operate/upgrade.md");
}

}  // namespace

void CheckConfiguration(const Survey& survey, Diagnosis* diagnosis) {
  for (const MemberView& member : survey.members) {
    if (!member.answers()) continue;
    if (member.hides_options) {
      diagnosis->Skip({Promise::kBackup, Promise::kStandby, Promise::kSecurity, Promise::kConfiguration},
                      "only root may see the options, on a member that has reached a quorum since its start");
    }
    CheckInitialAuth(member, diagnosis);
    CheckLimits(member, diagnosis);
    CheckClock(member, diagnosis);
    NoteUnexpandedPaths(member, "", member.node_options, diagnosis);
    for (const keywaypb::PluginInfo& plugin : member.plugins)
      NoteUnexpandedPaths(member, plugin.section() + ".", plugin.options(), diagnosis);
    for (const keywaypb::MemberConfig& config : survey.settings.members()) {
      if (config.id() != member.member.id() || config.error().empty()) continue;
      diagnosis->AddUnchecked({Promise::kConfiguration}, member.name(),
                              "did not report its settings: " + config.error(),
                              "Run `keywayctl settings list` to repeat the request");
    }
  }
  CheckVersions(survey, diagnosis);
  CheckSettings(survey.settings, diagnosis);
  if (survey.inspection_error.empty()) return;
  diagnosis->AddUnchecked({Promise::kConfiguration, Promise::kStandby}, "cluster",
                          "could not be inspected: " + survey.inspection_error,
                          "Run `keywayctl doctor` again, with the endpoints of all members");
}

}  // namespace keyway::doctor
