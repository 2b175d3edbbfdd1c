// SPDX-License-Identifier: Apache-2.0
#include "doctor/settings.h"

#include <algorithm>
#include <set>
#include <utility>

#include "doctor/format.h"

namespace keyway::doctor {
namespace {

using ViewJson = nlohmann::json;

constexpr const char* kHiddenError = "only root may see the reason";

bool IsNodeOption(const std::string& name) {
  return name.starts_with("node.") || name.starts_with("limits.") || name.starts_with("compaction.");
}

void ReadMemberConfig(const ViewJson& view, keywaypb::MemberConfig* out) {
  out->set_ignores_cluster_settings(view.value("ignores_cluster_settings", false));
  for (const ViewJson& change : view.at("pending_restart"))
    out->add_pending_restart(change.value("name", ""));
  if (!view.contains("last_reload")) return;
  const ViewJson& reload = view.at("last_reload");
  out->set_reload_time_ms(reload.value("time_ms", int64_t{0}));
  out->set_reload_error(Joined(reload.value("errors", std::vector<std::string>()), "; "));
}

void HideValues(keywaypb::Setting* setting) {
  setting->set_is_hidden(true);
  setting->clear_cluster_value();
  for (keywaypb::MemberSetting& member : *setting->mutable_members()) {
    member.clear_value();
    member.clear_file_value();
    if (!member.error().empty()) member.set_error(kHiddenError);
  }
}

void CheckMemberConfig(const std::string& name, const keywaypb::MemberConfig& member, Diagnosis* diagnosis) {
  if (!member.reload_error().empty()) {
    diagnosis->Add(
        Cause::kReloadFailed, name, "failed to reload its configuration file: " + member.reload_error(),
        "Correct the file and run `keywayctl reload` with this member in --endpoints. Do this before a "
        "restart, because an invalid file keeps the member from starting");
  }
  if (!member.pending_restart().empty()) {
    diagnosis->Add(
        Cause::kRestartPending, name,
        "has changed options that wait for a restart: " + Joined(member.pending_restart(), ", "),
        "Restart the member, or undo the changes in its file and reload it. A reload is enough for "
        "live options");
  }
  if (member.ignores_cluster_settings()) {
    diagnosis->Add(Cause::kSettingsIgnored, name, "ignores the cluster's settings",
                   "When the settings are correct, restart it without --ignore-cluster-settings and "
                   "KEYWAY_IGNORE_CLUSTER_SETTINGS");
  }
}

}  // namespace

void SettingsMerger::AddReport(uint64_t member_id, std::string_view name, std::string_view json) {
  try {
    // Copying a value is recursive, so deeper parts are dropped.
    ViewJson report =
        ViewJson::parse(json, [](int depth, ViewJson::parse_event_t, ViewJson&) { return depth < 16; });
    const bool is_for_admin = report.value("is_for_admin", false);
    const ViewJson& view = report["settings"];
    AddView(member_id, name, view, is_for_admin,
            view.is_null() ? 0 : report.at("status").at("raft_applied_index").get<uint64_t>());
  } catch (const ViewJson::exception&) {
    AddError(member_id, name, "its report is malformed");
  }
}

void SettingsMerger::AddView(uint64_t member_id, std::string_view name, const ViewJson& view,
                             bool is_for_admin, uint64_t applied_index) {
  AddError(member_id, name, "");
  keywaypb::MemberConfig& member = members_.back();
  is_for_admin_ = is_for_admin_ && is_for_admin;
  if (view.is_null()) return member.set_error("its report is too large to include them");
  try {
    ReadMemberConfig(view, &member);
    ReadOptions(member_id, view);
    ReadClusterValues(applied_index, view);
  } catch (const ViewJson::exception&) {
    members_.pop_back();
    AddError(member_id, name, "its report is malformed");
  }
}

void SettingsMerger::AddError(uint64_t member_id, std::string_view name, const std::string& error) {
  keywaypb::MemberConfig& member = members_.emplace_back();
  member.set_id(member_id);
  member.set_name(std::string(name));
  member.set_error(error);
}

void SettingsMerger::ReadOptions(uint64_t member_id, const ViewJson& view) {
  for (const ViewJson& option : view.at("options")) {
    keywaypb::Setting& setting = settings_[option.at("name").get<std::string>()];
    if (setting.type().empty()) {
      setting.set_type(option.value("type", ""));
      setting.set_description(option.value("description", ""));
    }
    keywaypb::MemberSetting* const member = setting.add_members();
    member->set_member_id(member_id);
    member->set_value(option.value("value", ""));
    member->set_source(option.value("source", ""));
    member->set_file_value(option.value("file_value", ""));
    member->set_error(option.value("error", ""));
  }
}

void SettingsMerger::ReadClusterValues(uint64_t applied_index, const ViewJson& view) {
  if (applied_index < applied_index_) return;
  std::map<std::string, std::string> values;
  for (const char* part : {"options", "unused"}) {
    for (const ViewJson& option : view.at(part)) {
      if (option.contains("cluster_value"))
        values[option.value("name", "")] = option.value("cluster_value", "");
    }
  }
  cluster_values_ = std::move(values);
  applied_index_ = applied_index;
}

void SettingsMerger::Finish(keywaypb::ListSettingsResponse* out) {
  for (const auto& [name, value] : cluster_values_) {
    settings_[name].set_is_set(true);
    settings_[name].set_cluster_value(value);
  }
  for (auto& [name, setting] : settings_) {
    setting.set_name(name);
    std::set<std::string> values;
    for (const keywaypb::MemberSetting& member : setting.members()) values.insert(member.value());
    setting.set_members_differ(values.size() > 1);
    if (!is_for_admin_ && !IsNodeOption(name)) HideValues(&setting);
    *out->add_settings() = std::move(setting);
  }
  for (keywaypb::MemberConfig& member : members_) {
    if (!is_for_admin_ && !member.reload_error().empty()) member.set_reload_error(kHiddenError);
    *out->add_members() = std::move(member);
  }
}

std::string FindMemberName(const keywaypb::ListSettingsResponse& list, uint64_t member_id) {
  for (const keywaypb::MemberConfig& member : list.members()) {
    if (member.id() == member_id && !member.name().empty()) return member.name();
  }
  return HexId(member_id);
}

void CheckSettings(const keywaypb::ListSettingsResponse& list, Diagnosis* diagnosis) {
  for (const keywaypb::MemberConfig& member : list.members())
    CheckMemberConfig(FindMemberName(list, member.id()), member, diagnosis);
  // An option that a setting may be meant for has that setting's error too. Only the setting can be reset.
  std::set<std::string> errors_of_settings;
  for (const keywaypb::Setting& setting : list.settings()) {
    for (const keywaypb::MemberSetting& member : setting.members()) {
      if (setting.is_set()) errors_of_settings.insert(member.error());
    }
  }
  for (const keywaypb::Setting& setting : list.settings()) {
    for (const keywaypb::MemberSetting& member : setting.members()) {
      if (member.error().empty() || (!setting.is_set() && errors_of_settings.contains(member.error())))
        continue;
      diagnosis->Add(
          Cause::kSettingNotApplied, FindMemberName(list, member.member_id()),
          "cannot apply the setting " + setting.name() + ": " + member.error(),
          "Look for setting_not_applied in its log. Set another value, or run `keywayctl settings reset " +
              setting.name() + "`");
    }
  }
}

}  // namespace keyway::doctor
