// SPDX-License-Identifier: Apache-2.0
//
// NodeHost is keywayd's implementation of the kernel's Host. It adds to PolicyHost the parts that need a clock, a thread
// or a plugin. It belongs to the core thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <utility>

#include "host/admission/gate.h"
#include "host/memory/memory_guard.h"
#include "host/node/wakeup_probe.h"
#include "host/policy/policy_host.h"
#include "host/reports/member_reports.h"
#include "host/system/activity_meter.h"
#include "host/telemetry/client_tracker.h"
#include "host/telemetry/request_reporter.h"
#include "host/telemetry/site_lag.h"
#include "host/telemetry/vitals.h"
#include "host/times/freshness_probe.h"
#include "host/times/time_keeper.h"

namespace keyway::core {

class NodeHost final : public PolicyHost {
 public:
  // Dependencies, not owned. They must stay valid while the node runs.
  struct Dependencies {
    SettingsHost* settings;
    Clock* clock;
    Observers* maybe_observers;
    const NodePresenter* presenter;
    times::TimeKeeper* times;
    admission::Gate* gate;
    MemoryGuard* memory;
    Vitals* vitals;
    PluginEndedRequests* plugin_ended;
    const RecorderSlot* recorder;
    const ConnectionSources* connections;
    std::atomic<bool>* is_everyone_admin;
  };
  NodeHost(const Kernel& kernel, const Dependencies& dependencies);

  void OnRulesChanged(uint32_t kind) override;
  void OnTick() override;
  void OnTurnEnd(bool is_last) override;
  void OnRevision(int64_t revision) override { deps_.times->NoteRevision(revision); }
  void OnReadIndex(uint64_t context, uint64_t index) override { freshness_.RecordAnswer(context, index); }

  void RunRequest(Answer* answer) override;
  void OnPeerQuery(uint64_t from, Reader* body) override { reports_.OnQuery(from, body); }
  void OnPeerAnswer(uint64_t from, Reader* body) override { reports_.OnAnswer(from, body); }

  [[nodiscard]] bool WantsRequestTimes() const override { return reporter_.WantsRequestTimes(); }
  [[nodiscard]] bool IsBacklogged() const override { return reporter_.IsBacklogged(); }
  void OnRequestEnded(const kw_request& request, Outcome outcome, const Reply* maybe_reply,
                      const RequestTimes* maybe_times) override;
  Outcome AdmitWatch(uint64_t id, const kw_watch& watch, bool* is_paused) override;
  void OnWatchOpened(uint64_t id, const kw_watch& watch, Outcome outcome) override;
  void OnWatchEnded(uint64_t id, const kw_caller& caller, kw_slice key, kw_slice end,
                    Outcome outcome) override {
    reporter_.OnWatchEnded(id, caller, key, end, outcome);
    deps_.gate->RecordWatchEnd(id);
    deps_.vitals->RecordWatch(outcome.code);
    clients_.OnWatchEnded(id);
  }
  void OnWatchOfClosedPrefix(const kw_watch& watch, std::string_view prefix) override;
  bool OnWatchEvents(uint64_t id, const kw_admission_delivery& delivery) override {
    return deps_.gate->RecordDelivery(id, delivery);
  }

 private:
  void OnAutopilotStep(uint16_t kind, uint64_t member) override {
    reporter_.OnOwnStep("autopilot", kind, member);
  }
  bool IsStarvedOfCpu() override;

  void FollowClosedPrefixes();
  void FollowMemoryLevel();
  void ProbeFreshness();
  void RecordVitals();
  [[nodiscard]] uint64_t CountTicksPerProbe() const;
  // Passes changes of users to the gate, and changes of the gate's rules to the open watches.
  void UpdateAdmission();
  // Passes changes of the users' roles to the access policies.
  void UpdatePolicyUsers();
  void PublishAuthState() const;

  const Dependencies deps_;
  ActivityMeter activity_;
  bool is_busy_ = true;  // The last result of `activity_`.
  WakeupProbe wakeup_probe_{deps_.clock};
  uint64_t users_revision_ = 0, limits_version_ = 0;  // As UpdateAdmission() saw them last.
  bool was_auth_enabled_ = false;
  std::optional<std::pair<uint64_t, bool>>
      policy_users_version_;  // The revision, and whether authentication is enabled.
  times::FreshnessProbe freshness_;
  uint64_t confirmed_us_ = 0;      // The last result of `freshness_`.
  bool is_starved_ = false;        // The last result of IsStarvedOfCpu().
  bool is_leader_remote_ = false;  // The last known leader is in another site.
  RequestReporter reporter_;
  ClientTracker clients_{deps_.gate, deps_.recorder};
  MemberReports reports_;
  SiteLagMonitor site_lag_;
};

}  // namespace keyway::core
