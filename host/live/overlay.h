// SPDX-License-Identifier: Apache-2.0
//
// The rules by which cluster settings override a member's own options. These functions have no side effects, and they
// check values against the schemas only. The plugins check them later (live_config.h).
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "host/live/option_table.h"
#include "host/policy/settings_host.h"

namespace keyway {

// Returns `own` with the values of the settings. An entry whose setting is unusable keeps its value and gets an error. So
// does an entry that another setting may be meant for (issuer_settings.h). The host suspends an authenticator with an error.
OptionTable OverlaySettings(OptionTable own, const core::ClusterSettings& stored_settings);

// Returns the options of a member that runs with --ignore-cluster-settings. It must destroy nothing that a setting keeps,
// so the settings of backups and observers stay in force, and a setting of the quota or compaction turns that off.
OptionTable OverlayIgnoredSettings(OptionTable own, core::ClusterSettings settings);

// Returns the text to store for a setting. A size or duration gets the form of OptionType::Show(). An authenticator's
// value is followed by its issuer.
std::string BindToAuthority(const OptionTable& own, const std::string& name, const std::string& value);

// Returns why a setting matches no live option. Returns nothing if it does, or if it concerns only other members.
// `settings` is a result of RenameByIssuer(), and contains `name`.
std::optional<std::string> FindStoredFault(const OptionTable& own, const core::ClusterSettings& settings,
                                           const std::string& name);

// Returns why `name` cannot be a cluster setting, or nothing if it can.
std::optional<std::string> FindNameFault(const OptionTable& table, const std::string& name);

// Returns why the setting cannot be added to `current`, or nothing if it can.
std::optional<std::string> FindSettingFault(const OptionTable& own, const core::ClusterSettings& current,
                                            const std::string& name, const std::string& value);

// Returns whether the table has the section that `name` belongs to. Members need not run the same plugins.
bool HasSectionOf(const OptionTable& table, const std::string& name);

// Returns a stored value in the form of NamedOption::Value(), or unchanged if this member cannot read it.
std::string ShowSetting(const OptionTable& table, const std::string& name, const std::string& stored);

core::LiveOptions KernelOptionsOf(const OptionTable& table);
uint32_t LogLevelOf(const OptionTable& table);

}  // namespace keyway
