// SPDX-License-Identifier: Apache-2.0
#include "host/live/live_config.h"

#include <sys/stat.h>

#include <algorithm>
#include <fstream>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "host/common/config_file.h"
#include "host/common/generated_config.h"
#include "host/common/machine_defaults.h"
#include "host/live/edited_options.h"
#include "host/live/issuer_settings.h"
#include "host/live/overlay.h"
#include "host/live/plugin_updates.h"
#include "host/start/config_checks.h"
#include "host/start/path_options.h"
#include "keyway/ended_token.h"

namespace keyway {
namespace {

constexpr size_t kReloadErrorsMax = 20;
constexpr char kBusyText[] = "too many changes of settings are waiting on this member; try again";
constexpr char kLauncherNote[] =
    "changes to etcd's flags, variables and --config-file need a restart; use `keywayctl settings set` for "
    "live options";

// Returns the options that the member should have.
OptionTable ResolveOptions(const MemberSettings& state) {
  return state.ignores_cluster_settings ? OverlayIgnoredSettings(state.own, state.stored)
                                        : OverlaySettings(state.own, state.stored);
}

std::vector<OptionChange> ListChanges(const OptionTable& from, const OptionTable& to) {
  std::vector<OptionChange> changes;
  for (size_t i = 0; i < from.size(); ++i) {
    const bool is_derived = from[i].follows_request_limit && to[i].follows_request_limit;
    if (from[i].option.values == to[i].option.values || is_derived) continue;
    changes.push_back({to[i].Name(), from[i].LoggedValue(), to[i].LoggedValue()});
  }
  return changes;
}

std::vector<std::string> ListNames(const std::vector<OptionChange>& changes) {
  std::vector<std::string> names;
  names.reserve(changes.size());
  for (const OptionChange& change : changes) names.push_back(change.name);
  return names;
}

void LogChanges(const std::vector<OptionChange>& changes, const OptionTable& in_force, Logger* logger) {
  for (const OptionChange& change : changes) {
    Log(logger, KW_LOG_INFO, "setting_changed",
        {{"name", change.name},
         {"old", change.old_value},
         {"new", change.new_value},
         {"source", SourceName(FindOption(in_force, change.name)->source)}});
  }
  for (const NamedOption& entry : in_force) {
    if (changes.empty() || entry.liveness != Liveness::kCluster) continue;
    Log(logger, KW_LOG_DEBUG, "setting_in_force",
        {{"name", entry.Name()}, {"value", entry.LoggedValue()}, {"source", SourceName(entry.source)}});
  }
}

// Without one of its settings, an authenticator could admit identities that the setting revokes.
void SuspendAuthenticatorsWithErrors(const OptionTable& in_force, PluginSet* plugins) {
  std::map<size_t, bool> has_error_by_plugin;
  for (const NamedOption& entry : in_force) {
    if (entry.plugin && !entry.authority.empty()) has_error_by_plugin[*entry.plugin] |= !entry.error.empty();
  }
  for (const auto& [plugin, has_error] : has_error_by_plugin)
    plugins->SuspendAuthenticator(plugin, has_error);
}

bool IsGeneratedByLauncher(const std::string& path) {
  std::ifstream file(path);
  std::string line;
  return std::getline(file, line) && IsGeneratedConfig(line);
}

}  // namespace

LiveConfig::LiveConfig(const Config& config, Dependencies dependencies) : deps_(std::move(dependencies)) {
  state_.config_file = deps_.options->config_file;
  state_.ignores_cluster_settings = deps_.options->ignores_cluster_settings;
  state_.own = state_.in_force = ListOwnOptions(config, *deps_.plugins);
  SetLogLevel(state_.own);
}

OptionTable ListLoadedOptions(const Config& config, const PluginSet& plugins) {
  std::vector<const kw_descriptor*> descriptors;
  descriptors.reserve(config.plugins.size());
  for (size_t i = 0; i < config.plugins.size(); ++i) descriptors.push_back(&plugins.DescriptorOf(i));
  return ListOptions(config, plugins.PluginOptions(), descriptors);
}

OptionTable LiveConfig::ListOwnOptions(const Config& config, const PluginSet& plugins) const {
  OptionTable table = ListLoadedOptions(config, plugins);
  if (!deps_.options->log_level.empty()) {
    NamedOption& level = *FindOption(&table, "node.log_level");
    level.option.values = {deps_.options->log_level};
    level.source = OptionSource::kFlag;
  }
  return table;
}

void LiveConfig::SetLogLevel(const OptionTable& table) const {
  deps_.logger->SetLevel(LogLevelOf(table));
  // The recorder needs the plugins' events even if the log does not.
  deps_.services->SetLogLevel(std::min<uint32_t>(LogLevelOf(table), KW_LOG_INFO));
}

MemberSettings LiveConfig::CopyState() const {
  const std::lock_guard lock(mutex_);
  return state_;
}

void LiveConfig::CheckSetting(const std::string& name, const std::optional<std::string>& value,
                              const core::ClusterSettings& current,
                              std::function<void(std::string error)> done) {
  std::unique_lock lock(mutex_);
  if (value && checks_.size() < kWaitingRequestsMax) {
    checks_.push_back({name, *value, current, std::move(done)});
    lock.unlock();
    return deps_.wake();
  }
  std::string error = value ? kBusyText : FindNameFault(state_.own, name).value_or("");
  lock.unlock();
  done(std::move(error));
}

std::string LiveConfig::BindSetting(const std::string& name, const std::string& value) const {
  const std::lock_guard lock(mutex_);
  return BindToAuthority(state_.own, name, value);
}

std::string LiveConfig::FindStoredName(const std::string& name, const core::ClusterSettings& current,
                                       bool is_removal) const {
  const std::lock_guard lock(mutex_);
  return ChooseStoredName(state_.own, current, name, is_removal);
}

core::LiveOptions LiveConfig::PreviewOptions(const core::ClusterSettings& settings) const {
  const std::lock_guard lock(mutex_);
  return KernelOptionsOf(OverlaySettings(state_.own, settings));
}

uint64_t LiveConfig::ReadWallMs() const { return deps_.services->clock->WallNs() / 1'000'000; }

void LiveConfig::Reload(std::function<void(core::ReloadResult)> done) {
  std::unique_lock lock(mutex_);
  if (reloads_.size() < kWaitingRequestsMax) {
    reloads_.push_back(std::move(done));
    lock.unlock();
    return deps_.wake();
  }
  lock.unlock();
  core::ReloadResult refused;
  refused.error = kBusyText;
  done(std::move(refused));
}

void LiveConfig::ApplyRules(uint32_t kind, const std::map<std::string, std::string>& rules) {
  if (const auto found = rule_listeners_.find(kind); found != rule_listeners_.end()) found->second(rules);
  if (kind != kRuleEndedToken || !deps_.services->authenticators.SetEndedTokens(rules)) return;
  std::unique_lock lock(mutex_);
  has_ended_tokens_ = true;
  lock.unlock();
  deps_.wake();
}

core::LiveOptions LiveConfig::ApplySettings(const core::ClusterSettings& settings) {
  std::unique_lock lock(mutex_);
  ++view_version_;
  state_.stored = RenameByIssuer(state_.own, settings);
  is_stale_ = true;
  const OptionTable wanted = ResolveOptions(state_);
  SetLogLevel(wanted);
  lock.unlock();
  deps_.wake();
  return KernelOptionsOf(wanted);
}

void LiveConfig::NoteNextOptions(const std::string& encoded) {
  std::vector<std::string> edited = ListEditedOptions(CopyState().own, encoded);
  const std::lock_guard lock(mutex_);
  if (edited == state_.edited) return;
  ++view_version_;
  state_.edited = std::move(edited);
}

std::string LiveConfig::ViewJson(bool is_for_admin) const {
  MemberSettings state = CopyState();
  for (const std::string& name : state.edited) {
    if (std::ranges::count(state.pending_restart, name, &OptionChange::name) == 0)
      state.pending_restart.push_back({name, "", ""});
  }
  // The kernel's options are in force before the control thread has recorded them.
  OptionTable wanted = ResolveOptions(state);
  for (size_t i = 0; i < wanted.size(); ++i) {
    if (!wanted[i].plugin) state.in_force[i] = std::move(wanted[i]);
  }
  return FormatSettingsJson(state, is_for_admin);
}

void LiveConfig::FollowMemoryLimit(uint64_t limit_bytes) {
  if (limit_bytes == GetMemoryBudget().limit_bytes) return;
  ResizeMemoryBudget(limit_bytes);
  const MemoryBudget& budget = GetMemoryBudget();
  const std::lock_guard lock(mutex_);
  ++view_version_;
  for (NamedOption& entry : state_.own) {
    if (entry.source != OptionSource::kDefault || entry.liveness == Liveness::kRestart) continue;
    if (std::string_view(entry.plugin ? deps_.plugins->DescriptorOf(*entry.plugin).id : "") != "api-etcd")
      continue;
    Option& option = entry.option;
    if (option.key == "stream_memory_bytes") option.values = {std::to_string(budget.stream_memory_bytes)};
    if (option.key == "max_response_bytes") option.values = {std::to_string(budget.max_response_bytes)};
  }
  is_stale_ = true;
}

void LiveConfig::RunPending(const std::function<void()>& refresh_core) {
  std::unique_lock lock(mutex_);
  const bool is_stale = std::exchange(is_stale_, false);
  const bool has_ended_tokens = std::exchange(has_ended_tokens_, false);
  const auto checks = std::exchange(checks_, {});
  const auto reloads = std::exchange(reloads_, {});
  lock.unlock();
  if (has_ended_tokens) deps_.plugins->NotifyIdentitiesChanged();
  if (is_stale) UpdateOptionsInForce();
  for (const SettingCheck& check : checks) check.done(Validate(check).value_or(""));
  if (reloads.empty()) return;
  const core::ReloadResult result = ReloadFile();
  if (result.error.empty()) refresh_core();
  for (const auto& done : reloads) done(result);
}

std::optional<std::string> LiveConfig::Validate(const SettingCheck& check) const {
  const MemberSettings state = CopyState();
  if (auto fault = FindSettingFault(state.own, check.current, check.name, check.value)) return fault;
  const std::optional<size_t> plugin = FindOption(state.own, check.name)->plugin;
  if (!plugin) return std::nullopt;
  core::ClusterSettings next = RenameByIssuer(state.own, check.current);
  // A stored value that this member has refused must not get in the way of another option.
  std::erase_if(next, [&](const auto& setting) { return logged_errors_.contains(setting.first); });
  next[check.name] = BindToAuthority(state.own, check.name, check.value);
  return FindPluginFault(*deps_.plugins, OverlaySettings(state.own, next), *plugin);
}

void LiveConfig::UpdateOptionsInForce() {
  MemberSettings state = CopyState();
  const OptionTable before = std::move(state.in_force);
  state.in_force = UpdatePlugins(before, ResolveOptions(state), deps_.plugins);
  SuspendAuthenticatorsWithErrors(state.in_force, deps_.plugins);
  {
    const std::lock_guard lock(mutex_);
    ++view_version_;
    state_.in_force = state.in_force;
  }
  LogChanges(ListChanges(before, state.in_force), state.in_force, deps_.logger);
  LogUnapplied(state);
}

void LiveConfig::LogUnapplied(const MemberSettings& state) {
  std::map<std::string, std::string> errors;
  for (const NamedOption& entry : state.in_force) {
    if (!entry.error.empty()) errors[entry.Name()] = entry.error;
  }
  for (const auto& [name, value] : state.stored) {
    if (state.ignores_cluster_settings) continue;
    if (const std::optional<std::string> fault = FindStoredFault(state.own, state.stored, name))
      errors[name] = *fault;
  }
  for (const auto& [name, error] : errors) {
    if (logged_errors_[name] == error) continue;
    Log(deps_.logger, KW_LOG_WARN, "setting_not_applied", {{"name", name}, {"reason", error}});
  }
  logged_errors_ = std::move(errors);
}

core::ReloadResult LiveConfig::ReloadFile() {
  ReloadReport report;
  report.time_ms = ReadWallMs();
  if (const std::optional<OptionTable> file = ReadOwnOptions(&report)) ApplyFile(*file, &report);
  // A reload does not read the files from which keyway-etcd generates the configuration.
  const bool has_read_edits = report.errors.empty() && !IsGeneratedByLauncher(deps_.options->config_file);
  {
    const std::lock_guard lock(mutex_);
    ++view_version_;
    if (has_read_edits) state_.edited.clear();
    state_.last_reload = report;
  }
  return ReportReload(report);
}

std::optional<OptionTable> LiveConfig::ReadOwnOptions(ReloadReport* report) const {
  const std::string& path = deps_.options->config_file;
  struct stat about = {};
  if (stat(path.c_str(), &about) == 0 && !S_ISREG(about.st_mode)) {  // Opening a pipe could block.
    report->errors.push_back(path + ": only a regular file can be reloaded");
    return std::nullopt;
  }
  std::vector<ConfigError> faults;
  const Config config = ReadConfigFile(path, deps_.options->data_dir, *deps_.loader, &faults);
  PluginSet plugins(&config, deps_.loader, deps_.services);
  if (!config.plugins.empty()) plugins.Load(&faults, deps_.plugins);
  if (faults.empty()) CheckRestoreDirectories(config, plugins, &faults);
  if (faults.empty()) CheckAmbiguousQuantities(config, plugins, &faults);
  if (!IsGeneratedByLauncher(path)) CheckAmbiguousPaths(config, plugins, &faults);
  if (faults.empty()) return ListOwnOptions(config, plugins);
  std::ranges::stable_sort(faults, {}, [](const ConfigError& fault) { return fault.place.line; });
  faults.resize(std::min(faults.size(), kReloadErrorsMax));
  for (const ConfigError& fault : faults) report->errors.push_back(FormatError(path, fault));
  return std::nullopt;
}

void LiveConfig::ApplyFile(const OptionTable& file, ReloadReport* report) {
  const MemberSettings before = CopyState();
  MemberSettings next = before;
  next.pending_restart.clear();
  next.own = MergeReloadedFile(before.own, file, &next.pending_restart);
  OptionTable wanted = ResolveOptions(next);
  for (size_t i = 0; i < wanted.size(); ++i) {
    const NamedOption& current = before.in_force[i];
    if (!current.plugin) continue;
    // Only the file can fail a reload. UpdateOptionsInForce() applies the rest afterwards, as far as it can.
    if (wanted[i].source == OptionSource::kCluster) {
      wanted[i] = current.source == OptionSource::kCluster ? current : next.own[i];
    } else if (current.follows_request_limit && wanted[i].follows_request_limit &&
               current.liveness == Liveness::kRestart) {
      wanted[i] = current;
    }
  }
  const std::optional<std::string> fault = UpdateAllPluginsOrNone(wanted, &next.in_force, deps_.plugins);
  const std::lock_guard lock(mutex_);
  ++view_version_;
  state_.in_force = next.in_force;
  if (fault) return report->errors.push_back(absl::StrCat(before.config_file, ": ", *fault));
  report->applied = ListChanges(before.in_force, next.in_force);
  for (const OptionChange& change : ListChanges(before.own, next.own)) {
    if (FindOption(wanted, change.name)->source == OptionSource::kCluster)
      report->overridden.push_back(change);
  }
  state_.own = std::move(next.own);
  state_.pending_restart = std::move(next.pending_restart);
  SetLogLevel(ResolveOptions(state_));
}

core::ReloadResult LiveConfig::ReportReload(const ReloadReport& report) {
  const MemberSettings state = CopyState();
  core::ReloadResult result;
  for (const std::string& error : report.errors) {
    Log(deps_.logger, KW_LOG_ERROR, "config_reload_failed",
        {{"reason", error}, {"hint", "nothing has changed; correct the file, and reload it again"}});
  }
  result.error = absl::StrJoin(report.errors, "\n");
  if (!report.errors.empty()) return result;
  result.applied = ListNames(report.applied);
  result.needs_restart = ListNames(state.pending_restart);
  for (const OptionChange& change : report.overridden) {
    result.warnings.push_back(change.name + " changed in the file, but a cluster setting overrides it");
  }
  // Under the flag, the literal is still the file's.
  if (const Option& level = FindOption(state.own, "node.log_level")->option;
      level.line != 0 && level.literal != QuoteToml(level.values.front())) {
    result.warnings.emplace_back("node.log_level is set in the file, but the flag --log-level overrides it");
  }
  if (IsGeneratedByLauncher(state.config_file)) result.warnings.emplace_back(kLauncherNote);
  LogChanges(report.applied, state.in_force, deps_.logger);
  for (const OptionChange& change : state.pending_restart) {
    Log(deps_.logger, KW_LOG_WARN, "restart_required",
        {{"name", change.name}, {"old", change.old_value}, {"new", change.new_value}});
  }
  for (const std::string& warning : result.warnings) {
    Log(deps_.logger, KW_LOG_WARN, "config_reload_warning", {{"reason", warning}});
  }
  Log(deps_.logger, KW_LOG_INFO, "config_reloaded",
      {{"config", state.config_file},
       {"applied", result.applied.size()},
       {"pending_restart", result.needs_restart.size()}});
  return result;
}

}  // namespace keyway
