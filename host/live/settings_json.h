// SPDX-License-Identifier: Apache-2.0
//
// The field "settings" of a member's report:
//
//   {"config_file", "ignores_cluster_settings",
//    "options": [{"name", "type", "description", "value", "source", "file_value", "cluster_value", "error"}],
//    "unused": [{"name", "cluster_value"}],
//    "pending_restart": [{"name", "old", "new"}],
//    "last_reload": {"ok", "time_ms", "errors": [TEXT], "applied": [{"name", "old", "new"}], "overridden": [the same]}}
//
// "options" has the options that can be cluster settings, and the stored settings that this member should know but does
// not. "unused" has the settings of plugins that it does not run. "cluster_value", "error" and "last_reload" may be absent.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "host/live/option_table.h"
#include "host/policy/settings_host.h"

namespace keyway {

struct ReloadReport {
  uint64_t time_ms = 0;             // Since 1970.
  std::vector<std::string> errors;  // If there are any, nothing has changed.
  std::vector<OptionChange> applied;
  std::vector<OptionChange> overridden;  // These changed in the file, but a cluster setting overrides them.
};

// One member's configuration. `own` and `in_force` have the same entries in the same order.
struct MemberSettings {
  std::string config_file;
  bool ignores_cluster_settings = false;
  core::ClusterSettings stored;
  OptionTable own;  // From the file and the flags. Options that are not live have the values of the start.
  OptionTable in_force;
  std::vector<OptionChange> pending_restart;
  std::vector<std::string> edited;  // The options that differ in the file, by the latest restart check.
  std::optional<ReloadReport> last_reload;
};

// Unless `is_for_admin`, this masks the plugins' values, which include identity rules, and the texts that could quote them.
std::string FormatSettingsJson(const MemberSettings& settings, bool is_for_admin);

}  // namespace keyway
