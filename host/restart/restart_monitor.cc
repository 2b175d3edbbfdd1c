// SPDX-License-Identifier: Apache-2.0
#include "host/restart/restart_monitor.h"

#include <pthread.h>

#include <atomic>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>

namespace keyway {
namespace {

struct CauseTexts {
  const char* label;
  const char* hint;
};

CauseTexts DescribeCause(RestartFault::Cause cause) {
  if (cause == RestartFault::Cause::kMasterKey)
    return {"master_key", "do not restart this member. Save a backup now, and put the master key back"};
  if (cause == RestartFault::Cause::kDataKey)
    return {"data_key", "do not restart this member. Save a backup now, and run `keywayctl doctor`"};
  return {"configuration", "correct this before the member restarts"};
}

}  // namespace

struct RestartMonitor::Shared {
  Shared(RestartProbe its_probe, Logger* its_logger)
      : probe(std::move(its_probe)), schedule(probe.StampInputs()), logger(its_logger) {}

  RestartFault CopyFault() {
    const std::lock_guard lock(mutex);
    return fault;
  }
  void CheckIfDue();

  RestartProbe probe;  // The thread owns this and the schedule.
  RestartSchedule schedule;
  Logger* const logger;
  std::atomic<bool> is_stopped{false};
  std::mutex mutex;
  RestartFault fault;         // Guarded by `mutex`.
  std::mutex callback_mutex;  // It is held during a call, so that none outlasts Stop().
  std::function<void(const std::string&)> on_options;
};

void RestartMonitor::Shared::CheckIfDue() {
  const RestartFault before = CopyFault();
  const auto stamps = probe.StampInputs();
  if (!schedule.IsCheckDue(stamps, !before.reason.empty())) return;
  std::string options;
  const std::optional<RestartFault> found = probe.FindFault(&options);
  // A file that has changed meanwhile may have been half written, and its change causes another check.
  const bool has_changed = probe.StampInputs() != stamps;
  if (found && !has_changed) {
    const std::lock_guard lock(callback_mutex);
    if (!is_stopped.load()) on_options(options);
  }
  const bool is_doubtful = found && !found->reason.empty() && has_changed;
  if (!found || is_doubtful || *found == before || is_stopped.load()) return;
  {
    const std::lock_guard lock(mutex);
    fault = *found;
  }
  if (found->reason.empty()) return Log(logger, KW_LOG_INFO, "restart_check_passed", {});
  Log(logger, KW_LOG_WARN, "restart_check_failed",
      {{"reason", found->reason}, {"hint", DescribeCause(found->cause).hint}});
}

RestartMonitor::RestartMonitor(RestartProbe probe, Logger* logger, MetricsRegistry* metrics)
    : shared_(std::make_shared<Shared>(std::move(probe), logger)) {
  metrics->AddCollector([shared = shared_](MetricSink& sink) {
    const RestartFault fault = shared->CopyFault();
    if (fault.reason.empty()) return;
    sink.Gauge("keyway_restart_blocked", "1 while this member could not start again.", 1,
               {{"cause", DescribeCause(fault.cause).label}});
  });
}

void RestartMonitor::Start(const kw_keys& keys, bool is_store_volatile,
                           std::function<void(const std::string&)> on_options) {
  shared_->on_options = std::move(on_options);
  shared_->probe.RecordStart(keys, is_store_volatile);
  std::thread([shared = shared_] {
    pthread_setname_np(pthread_self(), "kw-restart");
    while (true) {
      // The thread polls, because inotify misses replaced mounts and changes on network file systems.
      std::this_thread::sleep_for(RestartSchedule::kLookInterval);
      if (shared->is_stopped.load()) return;
      shared->CheckIfDue();
    }
  }).detach();
}

void RestartMonitor::Stop() {
  const std::lock_guard lock(shared_->callback_mutex);
  shared_->is_stopped.store(true);
}

std::string RestartMonitor::DescribeFault() const { return shared_->CopyFault().reason; }

}  // namespace keyway
