// SPDX-License-Identifier: Apache-2.0
#include "host/node/daemon.h"

#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <csignal>
#include <cstring>
#include <functional>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>
#include <vector>

#include "host/config/config.h"
#include "host/data/backup_reader.h"
#include "host/data/data_owner.h"
#include "kernel/api/member_handle.h"
#include "kernel/base/check.h"
#include "kernel/base/reply_reaper.h"
#include "kernel/base/watch_delivery.h"
#include "host/data/force_new_cluster.h"
#include "host/node/kernel_table.h"
#include "host/system/last_words.h"
#include "host/system/plugin_libraries.h"
#include "host/system/plugin_watchdog.h"
#include "host/live/edited_options.h"
#include "host/live/identity_gate.h"
#include "host/live/live_config.h"
#include "host/data/master_keys.h"
#include "host/node/offline_work.h"
#include "host/node/running_node.h"
#include "host/telemetry/quota_metrics.h"
#include "host/system/real_clock.h"
#include "host/data/data_plugins.h"
#include "host/system/service_manager.h"
#include "host/common/config_file.h"
#include "host/common/distribution.h"
#include "host/common/generated_config.h"
#include "host/common/installation.h"
#include "host/start/config_checks.h"
#include "host/start/core_options.h"
#include "host/telemetry/disk_metrics.h"
#include "host/common/machine_defaults.h"
#include "host/start/path_options.h"
#include "host/start/readiness.h"
#include "host/restart/restart_faults.h"
#include "host/restart/start_setup.h"
#include "host/start/warnings.h"
#include "host/start/start_policy.h"
#include "host/restart/restart_monitor.h"
#include "host/telemetry/thread_metrics.h"
#include "host/times/time_file.h"
#include "host/plugins/fault_record.h"
#include "host/plugins/plugin_set.h"
#include "host/plugins/traced_callbacks.h"
#include "process/runtime.h"

namespace keyway {
namespace {

// Of an end that was asked for; and of one after a failure, when there is nothing left to save.
constexpr int kShutdownLimitS = 10;
constexpr int kFailureLimitS = 5;
// The budget of a stop is 1.5 s; what is not handed over by then, an election decides.
constexpr uint64_t kHandOverMs = 800;
constexpr std::chrono::milliseconds kReadinessPoll{5}, kActivePoll{200}, kQuietPoll{1000};
constexpr char kNoMemoryHint[] = ". The node is out of memory. Give it more memory, or lower [cache] bytes";
constexpr char kFullDiskHint[] =
    ". The disk is full: free space on that disk and start the node again. No acknowledged write was lost";

// Returns the advice that follows a failure's message. The other reasons have theirs in the message.
const char* AdviceFor(FailureReason reason) {
  if (reason == FailureReason::kDiskFull) return kFullDiskHint;
  return reason == FailureReason::kOutOfMemory ? kNoMemoryHint : "";
}

std::string DescribePlugins(const PluginSet& plugins) {
  std::map<std::string, std::string> versions;
  for (const InventoryItem& item : plugins.Inventory().items) versions[item.manifest.id] = item.manifest.version;
  return FormatPluginVersions(versions);
}

class Daemon {
 public:
  Daemon(const DaemonOptions& options, const SignalHandling& signals)
      : options_(options),
        signals_(signals),
        logger_(&clock_, ParseLogLevel(options.log_level), options.log_format, options.start().log_outputs),
        loader_(FindPluginDirectory()) {
    services_.clock = &clock_;
    services_.logger = &logger_;
    services_.SetLogLevel(ParseLogLevel(options.log_level));
    services_.metrics = &metrics_;
    services_.kernel = KernelTable();
    services_.keys = keys_.table();
    logger_.SetTap([this](uint32_t level, std::string_view event, std::span<const kw_field> fields) {
      if (!MustBypassRecorder()) services_.recorder.NoteEvent(level, event, fields);
    });
  }

  int Run() {
    SetLastWordsLogger(&logger_);
    SupervisePluginLibraries(FindPluginDirectory(), &logger_);
    deliver_to_sink = &DeliverTraced;
    if (VerifyDistribution(FindInstallationRoot(), "", &lock_) != kExitOk) return kExitUsage;
    lock_.Enforce(&loader_);
    const protocol::Request& request = options_.request;
    const auto* const restart_check = std::get_if<protocol::RestartCheck>(&request.work);
    if (restart_check == nullptr && !std::holds_alternative<protocol::Start>(request.work)) return RunOffline();
    std::vector<ConfigError> errors;
    std::string config_text = request.config_text;
    config_ = config_text.empty()
                  ? ReadConfigFile(options_.config_file, options_.data_dir, loader_, &errors, &config_text)
                  : ParseConfigText(config_text, options_.config_file, options_.data_dir, loader_, &errors);
    const size_t file_error_count = errors.size();
    if (options_.check_only) StandInForService(config_);
    StartPluginWatchdog(config_, &logger_, &metrics_);
    PluginSet plugins(&config_, &loader_, &services_);
    // After a syntax error there is nothing to load.
    if (!config_.plugins.empty()) plugins.Load(&errors);
    if (errors.empty()) CheckRestoreDirectories(config_, plugins, &errors);
    if (errors.empty()) CheckAmbiguousQuantities(config_, plugins, &errors);
    // The launcher generates configurations from flags that it has judged, and that are etcd's.
    if (!IsGeneratedConfig(config_text)) CheckAmbiguousPaths(config_, plugins, &errors);
    if (restart_check != nullptr) {
      if (errors.empty()) std::fputs(EncodeOptions(ListLoadedOptions(config_, plugins)).c_str(), stdout);
      const int code = FinishRestartCheck(*restart_check, config_, plugins, errors, file_error_count);
      return std::fflush(stdout) == 0 ? code : kExitNoMemory;  // The output is a file in memory.
    }
    if (options_.check_only && errors.empty()) ReviewDeployment(config_, plugins, &errors);
    if (!errors.empty()) {
      std::fputs(FormatErrors(options_.config_file, errors).c_str(), stderr);
      return kExitUsage;
    }
    if (options_.check_only) {
      std::fputs(PrintConfig(config_, plugins.PluginOptions()).c_str(), stdout);
      return std::fflush(stdout) == 0 ? kExitOk : kExitRuntime;
    }
    ReportStartSetup(options_.config_file, IsGeneratedConfig(config_text), &metrics_);
    restart_monitor_.emplace(RestartProbe(options_, config_, std::move(config_text), plugins), &logger_, &metrics_);
    return RunNode(&plugins);
  }

 private:
  int RunOffline() {
    const auto on_user_chosen = [this] {
      // This process must not outlive its tool, or it would disturb the next attempt. A change of user clears the setting.
      ::prctl(PR_SET_PDEATHSIG, SIGKILL);
      signals_.watch_signals(&logger_, 0, [] { _exit(kExitRuntime); }, nullptr);  // It may end anywhere.
    };
    return WorkOffline(options_.request, options_.maybe_channel, {&loader_, &services_, &keys_, on_user_chosen});
  }

  int RunNode(PluginSet* plugins) {
    const auto wake = [this] {
      identity_gate_.NoteChange();
      Wake();
    };
    live_.emplace(config_, LiveConfig::Dependencies{&options_, plugins, &loader_, &services_, &logger_, wake});
    if (const absl::Status status = ActAsDataOwner(config_, plugins->PluginOptions()); !status.ok()) return Fail(status);
    signals_.start_last_guard([this] { TellWhatHangs(); });
    const int safe_stop_s = static_cast<int>((config_.policy.start.safe_stop_ms + 999) / 1000);
    const auto on_terminate = [this] {
      is_terminating_.store(true);
      Wake();
      TellServiceManager("STOPPING=1");
    };
    signals_.watch_signals(&logger_, kShutdownLimitS + safe_stop_s, on_terminate, [this] {
      is_reload_signaled_.store(true);
      Wake();
    });
    directory_.emplace(MemberPaths::Of(config_, plugins->PluginOptions()), options_.start().locks);
    if (const absl::Status status = OpenDirectory(); !status.ok()) {
      directory_->UndoCreation();
      return Fail(status);
    }
    int code = Serve(plugins);
    if (code == kRestartInPlace && !is_terminating_.load()) return code;
    if (code == kRestartInPlace) code = kExitOk;
    directory_->UndoCreation();
    if (code == kExitUsage) return code;  // What is wrong has been printed.
    // The last line says why.
    if (code == kExitOk) {
      Log(&logger_, KW_LOG_INFO, "node_stopped", {{"code", code}});
    } else {
      Log(&logger_, KW_LOG_ERROR, "node_stopped", {{"code", code}, {"reason", *failure_.load()}});
    }
    return code;
  }

  absl::Status OpenDirectory() {
    if (absl::Status status = directory_->Open(MemberDirectory::Access::kCreate); !status.ok()) return status;
    switch (directory_->state()) {
      case MemberState::kNoFiles:
        return directory_->CheckCanRecordData();
      case MemberState::kEmptyNode:
      case MemberState::kLogOnly:
      case MemberState::kData:
        return absl::OkStatus();
      case MemberState::kRestoreAbandoned:
        Log(&logger_, KW_LOG_WARN, "restore_abandoned",
            {{"reason", "a restore was interrupted, so this member serves the data that it had before"},
             {"hint", "to get the data of the backup, stop the member and run the restore again"}});
        [[fallthrough]];
      case MemberState::kRestoreInstalled:
        return directory_->EndRestore();
      case MemberState::kRestoreInterrupted:
      case MemberState::kRestoreUnknown:
        break;
    }
    return absl::FailedPreconditionError(
        "a restore into this data directory was interrupted. Run the restore again, with the same `keywayctl "
        "snapshot restore` or `keywayctl import` command. To start without it, delete " +
        directory_->restore_mark());
  }

  // Whatever hangs afterwards, a failed node ends soon, so that it can be started anew.
  int Fail(const std::string& message, FailureReason reason = FailureReason::kOther) {
    signals_.end_within(kFailureLimitS);
    waits_for_.store("the shutdown of the plugins");
    failure_.store(new std::string(message + AdviceFor(reason)));
    if (reason == FailureReason::kRemoved) {  // Scripts that were written for etcd wait for this line.
      Log(&logger_, KW_LOG_WARN, "the member has been permanently removed from the cluster", {});
    }
    Log(&logger_, KW_LOG_ERROR, "node_failed", {{"reason", *failure_.load()}});
    if (reason == FailureReason::kOutOfMemory) return kExitNoMemory;
    return RequiresReplacement(reason) ? kExitRuledOut : kExitRuntime;
  }
  int Fail(const absl::Status& status) {
    return Fail(std::string(status.message()), FailureReasonOf(status));
  }

  // The last line of a node that does not end by itself.
  void TellWhatHangs() {
    const std::string* failure = failure_.load();
    Log(&logger_, KW_LOG_ERROR, "shutdown_timed_out",
        {{"waits_for", waits_for_.load()},
         {"reason", failure == nullptr ? "a signal requested the shutdown" : *failure}});
  }

  int Serve(PluginSet* plugins) {
    const std::string distribution = ReadDistribution(FindInstallationRoot()).name;
    Log(&logger_, KW_LOG_INFO, "node_starting",
        {{"product", kProduct},
         {"name", config_.name},
         {"config", options_.config_file},
         {"descriptors_max", process::ReadDescriptorLimit()},
         {"distribution", distribution.empty() ? "none" : distribution},
         {"plugins", DescribePlugins(*plugins)}});
    ReportMachineDefaults(&logger_, &metrics_);
    const std::vector<std::string> etcd_urls = plugins->ListenClientUrls("api-etcd");
    LogUnadvertisedUrls(config_, etcd_urls, plugins->ListenClientUrls(), &logger_);
    WarnOfLocalUrls(config_, etcd_urls, &logger_);
    WarnOfPlainUrls(config_, plugins->ListenClientUrls(), &logger_);
    WarnOfOpenDataDir(config_, &logger_);
    if (options_.ignores_cluster_settings) {
      Log(&logger_, KW_LOG_WARN, "cluster_settings_ignored",
          {{"hint", "correct the settings with `keywayctl settings`, and restart this member without the option"}});
    }
    if (config_.force_new_cluster || config_.encryption) {  // These steps cannot be undone if a port is in use.
      absl::Status ports = CheckListenUrls(plugins->ListenClientUrls());
      ports.Update(CheckListenUrls(config_.listen_peer_urls));
      if (!ports.ok()) return Fail(ports);
    }
    if (const std::string fault = PrepareEncryption(); !fault.empty()) return Fail(fault);
    if (const absl::Status begun = directory_->BeginPlugins(); !begun.ok()) return Fail(begun);
    if (config_.force_new_cluster) {
      const absl::Status forced = ForceNewCluster(config_, CoreConfigOf(config_, {}), {&loader_, &services_});
      if (!forced.ok()) return Fail(forced);
    }
    absl::Status status = plugins->Create();
    if (status.ok()) status = plugins->Start();
    if (!status.ok()) return HandleStartFailure(status, plugins);
    ReportDisks(config_, plugins->PluginOptions(), &metrics_);
    // The operator of a volatile engine knows that its data does not last.
    if ((plugins->store().table.caps & KW_KV_CAP_VOLATILE) == 0)
      ReportVolatileDisks(config_, plugins->PluginOptions(), &logger_, &metrics_);
    core::CoreConfig core = CoreConfigOf(config_, etcd_urls);
    core.policy.start.was_removed = directory_->history() == DataHistory::kSetAside;
    core.policy.start.misses_store = directory_->history() == DataHistory::kRecorded;
    core.policy.start.adopts_etcd_data = options_.start().adopts_etcd_data;
    AddPeerAliases(options_.start(), CoreDepsOf(*plugins, services_), &core);
    std::vector<ConfigError> errors = CheckMemberUrls(config_, plugins->transport());
    const std::string unmet =
        CompleteStartPolicy(config_, services_, *plugins, &core.policy.start);
    if (!unmet.empty()) errors.push_back({{}, unmet});
    if (!errors.empty()) {
      std::fputs(FormatErrors(options_.config_file, errors).c_str(), stderr);
      plugins->Stop();
      return kExitUsage;
    }
    if (plugins->transport().plugin != nullptr) WarnOfOpenPeerPort(config_, &logger_);
    if (core.policy.start.is_auto && !core.policy.start.authenticates_peers) {
      Log(&logger_, KW_LOG_WARN, "auto_join_disabled",
          {{"reason", "peers are not authenticated, so this member will admit and replace no node"},
           {"hint", "use peer certificates, or set a secret [cluster] token on all members"}});
    }
    return RunCore(std::move(core), plugins);
  }

  // A wrong master key must not leave a new store or log behind, which would then refuse the right key. A node that
  // has never joined a cluster has nothing that needs its old key.
  int HandleStartFailure(const absl::Status& status, PluginSet* plugins) {
    if (config_.encryption && absl::IsFailedPrecondition(status) && directory_->DiscardEmptyNode()) {
      Log(&logger_, KW_LOG_WARN, "empty_store_discarded", {{"reason", std::string(status.message())}});
      plugins->Stop();
      return kRestartInPlace;
    }
    const int failed = Fail(status);
    plugins->Stop();
    return failed;
  }

  static bool IsEmptyNode(const core::MemberHandle& node) {
    return node.started_empty() && __atomic_load_n(&node.state()->member_id, __ATOMIC_RELAXED) == 0;
  }

  int RunCore(core::CoreConfig core, PluginSet* plugins) {
    // The core may relate a new store to an old log, or the reverse.
    if (!directory_->lacked_all_files()) directory_->ConfirmCreation();
    const bool is_volatile = (plugins->store().table.caps & KW_KV_CAP_VOLATILE) != 0;
    must_record_data_ = !is_volatile;
    Readiness readiness(config_, plugins->transport(), directory_->lacked_files(), &clock_, &logger_);
    const ReplyReaper reaper;
    quota_metrics_.emplace(&metrics_, &*live_);
    thread_metrics_.emplace(&metrics_, &clock_);
    RunningNode running(config_, std::move(core), *plugins, &services_, &*live_, &*restart_monitor_);
    core::MemberHandle& node = *running.node;
    node.SetFailureCallback([this] { Wake(); });
    identity_gate_.Close(node.state());
    if (!options_.ignores_cluster_settings) {
      services_.authenticators.SetGate([this] { return identity_gate_.TryOpen(); });
    }
    // An orchestrator's liveness probe must be answered while a large store loads.
    absl::Status status = config_.policy.start.is_auto ? plugins->StartProbes() : absl::OkStatus();
    std::string error;
    if (!status.ok() || !node.Start(&error)) {
      const int failed = status.ok() ? Fail(error, node.failure_reason()) : Fail(status);
      plugins->StopApis();
      plugins->Stop();
      return failed;
    }
    if (const absl::Status guard = directory_->KeepEtcdOut(); !guard.ok())
      Log(&logger_, KW_LOG_WARN, "etcd_guard_not_written", {{"reason", std::string(guard.message())}});
    RecordData(node);
    UpdateOptions(&node, /*notifies=*/false);  // No client and no backup may see the file's overridden values.
    running.gate.Start();
    status = plugins->StartApis();
    if (status.ok()) options_.on_started();
    if (status.ok()) OpenFaultRecord(config_.data_dir, &metrics_);
    const bool may_have_been_used = status.ok() || HasOtherWaysIn();
    if (may_have_been_used) directory_->ConfirmCreation();
    const times::TimeFileWriter time_file(status.ok() ? config_.member_dir() : "", &running.time_keeper, &logger_);
    if (status.ok()) restart_monitor_->Start(*keys_.table(), is_volatile, std::bind_front(&LiveConfig::NoteNextOptions, &*live_));
    int code = status.ok() ? WaitForEnd(&node, running.memory, &readiness) : Fail(status);
    restart_monitor_->Stop();
    signals_.end_within(kShutdownLimitS);
    const bool had_failed = node.failed();
    waits_for_.store("the shutdown of the backup plugin");
    if (code == kExitOk) plugins->StopBackups();  // The last upload reads from the core, which HandOver() closes.
    waits_for_.store("the shutdown of the API plugins");
    node.HandOver(code == kExitOk ? kHandOverMs : 0);
    running.gate.Stop();
    plugins->StopApis();
    waits_for_.store("the core thread, the observers, and pending log and store operations");
    running.Stop();
    const bool is_expected = had_failed && IsHandledAutomatically(node.failure_reason());
    if (code == kExitOk && node.failed() && !is_expected) code = Fail(node.failure(), node.failure_reason());
    waits_for_.store("the shutdown of the storage, log and remaining plugins");
    plugins->Stop();
    if (may_have_been_used) directory_->UpdateLinks();
    if (may_have_been_used && IsEmptyNode(node) && code != kRestartInPlace) directory_->MarkEmptyNode();
    if (has_restore_failed_) directory_->DiscardEmptyNode();
    if (code == kRestartInPlace && node.failure_reason() == FailureReason::kClusterLost)
      return DiscardUnusedMember(node);
    return code;
  }

  // A member may still give up its ID and bootstrap: one that has joined until it has received data, and one of several
  // initial members until the first election.
  void RecordData(const core::MemberHandle& node) {
    const bool joins = config_.join_existing || config_.policy.start.is_auto;
    if (!must_record_data_ || IsEmptyNode(node)) return;
    if (joins && __atomic_load_n(&node.state()->serving, __ATOMIC_RELAXED) == 0) return;
    if (joins && __atomic_load_n(&node.state()->closed, __ATOMIC_RELAXED) == KW_CLOSED_WAITING) return;
    if (config_.members.size() > 1 && __atomic_load_n(&node.state()->raft_term, __ATOMIC_RELAXED) <= 1) return;
    must_record_data_ = false;
    if (const absl::Status status = directory_->RecordData(); !status.ok())
      Log(&logger_, KW_LOG_WARN, "data_mark_not_written", {{"reason", std::string(status.message())}});
  }

  bool IsHandledAutomatically(FailureReason reason) const {
    if (reason == FailureReason::kRejoining) return true;
    return config_.policy.start.is_auto &&
           (reason == FailureReason::kRemoved || reason == FailureReason::kRestoreNeeded ||
            reason == FailureReason::kClusterLost);
  }

  // Empties a member that has received no data, after its plugins have stopped.
  int DiscardUnusedMember(const core::MemberHandle& node) {
    directory_->MarkEmptyNode();
    if (!directory_->DiscardEmptyNode()) return Fail(node.failure());
    Log(&logger_, KW_LOG_WARN, "unused_member_id_discarded", {});
    return kRestartInPlace;
  }

  // The core has stopped, and the API plugins still answer probes. `was_active`: this process has served as a member,
  // or has joined the cluster. Returns an exit code or kRestartInPlace.
  int HandleCoreFailure(const core::MemberHandle& node, bool was_active) {
    if (node.failure_reason() == FailureReason::kRejoining) return kRestartInPlace;
    if (!IsHandledAutomatically(node.failure_reason()) || directory_->paths().directories.size() != 2) {
      return Fail(node.failure(), node.failure_reason());
    }
    if (node.failure_reason() == FailureReason::kRestoreNeeded) return RestoreFirstMember(node);
    if (node.failure_reason() == FailureReason::kClusterLost) return kRestartInPlace;
    if (was_active) {
      // A supervisor would restart a process that exits, and the node would then undo its removal.
      Log(&logger_, KW_LOG_WARN, "removed_member_idle",
          {{"hint",
            "stop this node. If it is started again, it moves its data aside and joins as a new member"}});
      TellServiceManager("STATUS=removed from the cluster; restart it to join again");
      std::unique_lock lock(mutex_);
      changed_.wait(lock, [this] { return is_terminating_.load(); });
      return kExitOk;
    }
    const absl::StatusOr<std::string> path = CommitSetAside(directory_->paths());
    if (!path.ok()) return Fail(path.status());
    Log(&logger_, KW_LOG_WARN, "removed_data_set_aside",
        {{"directory", *path},
         {"hint",
          "this node joins as a new member. Delete the directory when you no longer need the old data"}});
    return kRestartInPlace;
  }

  int RestoreFirstMember(const core::MemberHandle& node) {
    Log(&logger_, KW_LOG_INFO, "restore_started", {{"files", config_.policy.start.restore_from.size()}});
    directory_->MarkEmptyNode();
    OfflineWork work = {.config = config_, .core = CoreConfigOf(config_, {}), .plugins = {&loader_, &services_}};
    work.core.policy.start.restore_incarnations = node.initial_incarnations();
    // A disk that is mounted meanwhile may bring data, which the backup must not replace.
    const auto is_canceled = [this] { return is_terminating_.load() || !directory_->IsIntact(); };
    const absl::Status status = RestoreAutomatically(directory_->paths(), work, is_canceled);
    has_restore_failed_ = !status.ok();
    if (is_terminating_.load()) return kExitOk;
    if (!status.ok()) return Fail(status);
    Log(&logger_, KW_LOG_INFO, "restore_finished", {});
    return kRestartInPlace;
  }

  // Keeps the node serving until it can stop without costing the quorum, or until [cluster] safe_stop_timeout.
  void WaitUntilSafeToStop(core::MemberHandle* node) {
    constexpr uint64_t kFirstLogNs = 1'000'000'000, kLogEveryNs = 10'000'000'000;
    const uint64_t timeout_ms = config_.policy.start.safe_stop_ms;
    if (timeout_ms == 0) return;
    const uint64_t deadline_ns = clock_.MonoNs() + timeout_ms * 1'000'000;
    TellServiceManager("EXTEND_TIMEOUT_USEC=" + std::to_string((timeout_ms + 1000 * kShutdownLimitS) * 1000));
    node->RequestStop();
    for (uint64_t log_ns = clock_.MonoNs() + kFirstLogNs; !node->may_stop();) {
      const uint64_t now_ns = clock_.MonoNs();
      if (now_ns >= deadline_ns) {
        return Log(&logger_, KW_LOG_WARN, "safe_stop_timed_out", {{"timeout_ms", timeout_ms}});
      }
      if (now_ns >= log_ns) {
        log_ns = now_ns + kLogEveryNs;
        Log(&logger_, KW_LOG_WARN, "stop_delayed",
            {{"reason", "the other voters do not form a healthy quorum without this member"},
             {"remaining_ms", (deadline_ns - now_ns) / 1'000'000},
             {"hint", "start the members that are down. A second signal stops this node at once"}});
      }
      UpdateOptions(node, /*notifies=*/false);
      std::this_thread::sleep_for(kReadinessPoll);  // The core publishes its state without a notification.
    }
  }

  std::string PrepareEncryption() {
    const std::string fault = FindEncryptionLeak(config_);
    return fault.empty() ? LoadMasterKeys(config_, /*keeps_form=*/false, &keys_) : fault;
  }

  // Returns whether another member or a second API plugin may have used a node whose API plugin failed to start.
  bool HasOtherWaysIn() const {
    const auto serves = [](const PluginSection& one) { return one.kind == "api" || one.kind == "backup"; };
    return config_.members.size() > 1 || std::ranges::count_if(config_.plugins, serves) > 1;
  }

  int WaitForEnd(core::MemberHandle* node, const MemoryGuard& memory, Readiness* readiness) {
    // A start that fails earlier, or that never makes the node a member, leaves no record in the data directory.
    bool is_recording = false;
    const auto open_recorder = [&] {
      if (!IsEmptyNode(*node) && !std::exchange(is_recording, true)) services_.recorder.Open(config_.data_dir);
    };
    for (open_recorder(); !is_terminating_.load() && !node->failed(); open_recorder()) {
      directory_->TrackEmptyNode(IsEmptyNode(*node));
      RecordData(*node);
      live_->FollowMemoryLimit(memory.limit_bytes());
      UpdateOptions(node, readiness->has_notified());
      readiness->Poll(node);
      if (!readiness->failure().empty()) return Fail(readiness->failure());
      quota_metrics_->Poll(node, clock_.MonoNs());
      thread_metrics_->Poll();
      process::ReapOrphans();
      std::unique_lock lock(mutex_);
      const bool has_leader = __atomic_load_n(&node->state()->leader_lost_ns, __ATOMIC_RELAXED) == 0;
      const bool is_quiet = has_leader && !quota_metrics_->has_rules();
      changed_.wait_for(lock, !readiness->is_ready() ? kReadinessPoll : is_quiet ? kQuietPoll : kActivePoll,
                        [this] { return is_woken_; });
      is_woken_ = false;
    }
    if (node->failed()) return HandleCoreFailure(*node, readiness->is_ready() || node->started_empty());
    WaitUntilSafeToStop(node);
    return kExitOk;
  }

  // Does the work that settings and reloads have left for this thread. With `notifies`, the service manager learns of
  // a reload by SIGHUP, as sd_notify(3) describes.
  void UpdateOptions(core::MemberHandle* node, bool notifies) {
    const bool is_signaled = is_reload_signaled_.exchange(false);
    if (is_signaled && notifies) {
      TellServiceManager("RELOADING=1\nMONOTONIC_USEC=" + std::to_string(clock_.MonoNs() / 1000));
    }
    if (is_signaled) live_->Reload([](const core::ReloadResult&) {});  // The log has the result.
    identity_gate_.RunUpdate([&] { live_->RunPending([node] { node->RefreshSettings(); }); });
    if (is_signaled && notifies) TellServiceManager("READY=1");
  }

  void Wake() {
    std::lock_guard lock(mutex_);
    is_woken_ = true;
    changed_.notify_all();
  }

  const DaemonOptions options_;
  const SignalHandling signals_;
  RealClock clock_;
  StderrLogger logger_;
  MetricsRegistry metrics_;
  DistLock lock_;
  PluginLoader loader_;
  KeySource keys_;
  NodeServices services_;
  Config config_;
  bool must_record_data_ = false;
  bool has_restore_failed_ = false;
  std::optional<MemberDirectory> directory_;
  IdentityGate identity_gate_;
  std::optional<LiveConfig> live_;
  std::optional<QuotaMetrics> quota_metrics_;
  std::optional<ThreadMetrics> thread_metrics_;
  std::optional<RestartMonitor> restart_monitor_;
  std::mutex mutex_;  // The core thread takes it in Wake(), so it is held only around waits.
  std::condition_variable changed_;
  bool is_woken_ = false;  // Guarded by mutex_.
  std::atomic<bool> is_reload_signaled_{false};
  std::atomic<bool> is_terminating_{false};
  std::atomic<const std::string*> failure_{nullptr};   // Why; once set it stays.
  std::atomic<const char*> waits_for_{"the startup"};  // What is under way on the control thread.
};

}  // namespace

int VerifyDistribution(const std::string& root, const std::string& lock_file, DistLock* lock) {
  const absl::Status read = lock->Read(root, lock_file);
  std::vector<std::string> faults = lock->FindFaults();
  if (!read.ok()) faults.insert(faults.begin(), std::string(read.message()));
  for (const std::string& fault : faults) std::fprintf(stderr, "%s\n", fault.c_str());
  return faults.empty() ? kExitOk : kExitUsage;
}

int RunDaemon(const DaemonOptions& options, const SignalHandling& signals) {
  InstallLastWords();  // Every thread, including the clock's, needs a signal stack.
  // Never destroyed: the signal thread uses it until the process ends.
  auto* daemon = new Daemon(options, signals);
  return daemon->Run();
}

}  // namespace keyway
