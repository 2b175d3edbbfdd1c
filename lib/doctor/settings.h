// SPDX-License-Identifier: Apache-2.0
//
// Merges the members' views of their configuration into one list, and finds the problems in such a list.
#pragma once

#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "doctor/diagnosis.h"
#include "etcd/settings.pb.h"

namespace keyway::doctor {

// Collects the field "settings" of each member's report. An instance belongs to one thread.
class SettingsMerger {
 public:
  void AddReport(uint64_t member_id, std::string_view name, std::string_view json);
  // Takes the parts of a report that is already parsed. `view` is its field "settings", or null if it has none.
  void AddView(uint64_t member_id, std::string_view name, const nlohmann::json& view, bool is_for_admin,
               uint64_t applied_index);
  // Adds a member without a report.
  void AddError(uint64_t member_id, std::string_view name, const std::string& error);
  // Unless the reports were made for an administrator, this leaves out the plugins' values, which may name users and
  // groups, and the error texts, which may quote a file.
  void Finish(keywaypb::ListSettingsResponse* out);

 private:
  // These throw nlohmann::json::exception if the report is malformed.
  void ReadOptions(uint64_t member_id, const nlohmann::json& view);
  void ReadClusterValues(uint64_t applied_index, const nlohmann::json& view);

  std::map<std::string, keywaypb::Setting> settings_;
  std::vector<keywaypb::MemberConfig> members_;
  // The cluster's settings according to the member that has applied the most entries, which is at `applied_index_`.
  std::map<std::string, std::string> cluster_values_;
  uint64_t applied_index_ = 0;
  bool is_for_admin_ = true;
};

// Returns the member's name, or its ID if it has none.
std::string FindMemberName(const keywaypb::ListSettingsResponse& list, uint64_t member_id);

void CheckSettings(const keywaypb::ListSettingsResponse& list, Diagnosis* diagnosis);

}  // namespace keyway::doctor
