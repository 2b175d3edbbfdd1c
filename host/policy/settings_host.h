// SPDX-License-Identifier: Apache-2.0
//
// Cluster settings are replicated as opaque text. This interface gives them their meaning. host/live implements it, and
// so does the simulator.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "kernel/replica/core_config.h"

namespace keyway::core {

using ClusterSettings = std::map<std::string, std::string>;  // Values by option name.

struct ReloadResult {
  std::string error;                                          // If it is not empty, nothing has changed.
  std::vector<std::string> applied, needs_restart, warnings;  // See kw_reload_info.
};

// No method may block. A `done` callback may be called at most once, on any thread, also inside the method, until the
// member is destroyed. If it is dropped, the request times out.
class SettingsHost {
 public:
  virtual ~SettingsHost() = default;

  // [core] Validates a change before it is proposed. `error` is empty if the change is valid. Without a value, the
  // change is a reset, and only the name is checked. Resetting a stored setting is never checked.
  virtual void CheckSetting(const std::string& name, const std::optional<std::string>& value,
                            const ClusterSettings& current, std::function<void(std::string error)> done) = 0;
  // [core] Returns the text to replicate for a value that CheckSetting() has accepted.
  virtual std::string BindSetting(const std::string& /*name*/, const std::string& value) const {
    return value;
  }
  // [core] Returns the name under which `current` has the setting that this member calls `name`, or is to get it.
  virtual std::string FindStoredName(const std::string& name, const ClusterSettings& /*current*/,
                                     bool /*is_removal*/) const {
    return name;
  }
  // [core] Returns the kernel's options that this member would have with these settings.
  virtual LiveOptions PreviewOptions(const ClusterSettings& /*settings*/) const { return {}; }
  // [core] Returns the time since 1970, by which limits expire.
  virtual uint64_t ReadWallMs() const { return 0; }
  // [core] Reads the configuration file again. The host calls MemberHandle::RefreshSettings() before `done`.
  virtual void Reload(std::function<void(ReloadResult)> done) = 0;
  // [core], or [control] inside MemberHandle::Start(). Receives all settings at startup, after each change, after a
  // snapshot was installed, and after MemberHandle::RefreshSettings(). The result is in force at once. The settings may
  // contain names and values that this member cannot use.
  virtual LiveOptions ApplySettings(const ClusterSettings& settings) = 0;
  // Receives all rules of a kind other than settings, as values by name. It is called after each change
  // of that kind, and whenever ApplySettings() is called, on the same thread.
  virtual void ApplyRules(uint32_t /*kind*/, const std::map<std::string, std::string>& /*rules*/) {}
};

}  // namespace keyway::core
