// SPDX-License-Identifier: Apache-2.0
//
// LiveConfig keeps a running member's options in step with the cluster's settings and with its configuration file.
//
// The kernel's options and the log level change on the core thread, at the log index of the setting. Everything that
// reads a file, calls a plugin or logs waits for RunPending() on the control thread. One mutex guards the shared state, and
// it is never held during such work.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "host/live/settings_json.h"
#include "host/plugins/plugin_set.h"
#include "host/policy/settings_host.h"
#include "host/start/daemon_options.h"
#include "host/system/stderr_logger.h"

namespace keyway {

class LiveConfig : public core::SettingsHost {
 public:
  // The pointers are borrowed, and must outlive this object.
  struct Dependencies {
    const DaemonOptions* options;
    PluginSet* plugins;
    PluginLoader* loader;
    NodeServices* services;
    StderrLogger* logger;
    std::function<void()> wake;  // [any] Makes the control thread call RunPending() soon. It does not block.
  };

  // `config` is the one that the plugins were loaded with. This sets the log level.
  LiveConfig(const Config& config, Dependencies dependencies);

  void CheckSetting(const std::string& name, const std::optional<std::string>& value,
                    const core::ClusterSettings& current,
                    std::function<void(std::string error)> done) override;
  std::string BindSetting(const std::string& name, const std::string& value) const override;
  std::string FindStoredName(const std::string& name, const core::ClusterSettings& current,
                             bool is_removal) const override;
  core::LiveOptions PreviewOptions(const core::ClusterSettings& settings) const override;
  uint64_t ReadWallMs() const override;
  void Reload(std::function<void(core::ReloadResult)> done) override;
  core::LiveOptions ApplySettings(const core::ClusterSettings& settings) override;
  void ApplyRules(uint32_t kind, const std::map<std::string, std::string>& rules) override;

  // [control] Call it before the node starts. `listener` runs on the core thread, or inside MemberHandle::Start(), and
  // must not block. It receives all rules of `kind` as values by name: at startup, after each change and after a snapshot.
  using RuleListener = std::function<void(const std::map<std::string, std::string>& rules)>;
  void SubscribeToRules(uint32_t kind, RuleListener listener) { rule_listeners_[kind] = std::move(listener); }

  // [control] Validates, reloads and updates the plugins as requested. Call it only while the node runs.
  // `refresh_core` makes the core call ApplySettings().
  void RunPending(const std::function<void()>& refresh_core);

  // [control] Derives the defaults of live options again if the limit has changed. RunPending() applies them.
  void FollowMemoryLimit(uint64_t limit_bytes);

  // [any] Takes the options of the next start from a restart check (edited_options.h). Those that differ from the running
  // ones are reported as pending. An empty text means that none differs, or that the check could not tell.
  void NoteNextOptions(const std::string& encoded);

  // [any] Returns the field "settings" of the member's report (settings_json.h).
  std::string ViewJson(bool is_for_admin) const;
  // [any] Returns a number that changes whenever that field may have changed.
  [[nodiscard]] uint64_t view_version() const { return view_version_.load(); }

 private:
  struct SettingCheck {
    std::string name, value;
    core::ClusterSettings current;
    std::function<void(std::string error)> done;
  };
  static constexpr size_t kWaitingRequestsMax = 1024;

  MemberSettings CopyState() const;
  OptionTable ListOwnOptions(const Config& config, const PluginSet& plugins) const;
  void SetLogLevel(const OptionTable& table) const;
  std::optional<std::string> Validate(const SettingCheck& check) const;
  void UpdateOptionsInForce();
  void LogUnapplied(const MemberSettings& state);
  core::ReloadResult ReloadFile();
  std::optional<OptionTable> ReadOwnOptions(ReloadReport* report) const;
  void ApplyFile(const OptionTable& file, ReloadReport* report);
  core::ReloadResult ReportReload(const ReloadReport& report);

  const Dependencies deps_;
  std::map<std::string, std::string> logged_errors_;  // [control] By setting, so that each is logged once.
  std::map<uint32_t, RuleListener> rule_listeners_;   // By kind. It is constant while the node runs.

  mutable std::mutex mutex_;
  MemberSettings state_;  // The core thread writes `stored`, and the control thread everything else.
  std::atomic<uint64_t> view_version_ = 0;  // Each write of `state_` increases it while it holds the mutex.
  bool is_stale_ = false;                   // `state_.in_force` has not followed `state_.stored` yet.
  bool has_ended_tokens_ = false;           // The API plugins have not been notified of a logout yet.
  std::vector<SettingCheck> checks_;
  std::vector<std::function<void(core::ReloadResult)>> reloads_;
};

// Returns the options of a configuration whose plugins have loaded without errors.
OptionTable ListLoadedOptions(const Config& config, const PluginSet& plugins);

}  // namespace keyway
