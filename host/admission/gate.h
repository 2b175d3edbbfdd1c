// SPDX-License-Identifier: Apache-2.0
//
// Gate stands between the API plugins and the member. It asks the admission plugins about each request, holds the delayed
// ones, and passes the costs that the kernel reports to the plugins and to the ranking.
//
// A request that is not delayed takes no lock and allocates nothing. One mutex guards the delayed requests, the paused
// watches and the rules. The gate's own thread releases them, and no plugin is called under that mutex.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "host/admission/delay_queues.h"
#include "host/admission/policy_gate.h"
#include "host/admission/ranking.h"
#include "host/admission/request_cost.h"
#include "kernel/api/member_handle.h"
#include "kernel/base/clock.h"
#include "kernel/base/metrics.h"
#include "kernel/plugin/tables.h"

namespace keyway::admission {

class Gate {
 public:
  using Rules = std::map<std::string, std::string>;  // Values by name.
  // The users that have the role root. It is empty while authentication is disabled.
  using Administrators = std::optional<std::set<std::string, std::less<>>>;
  struct DelayCause {
    std::string plugin;
    std::string rule;  // It is empty unless the queue belongs to a rule of `keywayctl limit`.
  };

  // `plugins` are started, and come with their IDs. The pointers are borrowed, and must outlive this object.
  Gate(core::MemberHandle* node, const std::vector<std::pair<std::string, Role<kw_admission>>>& plugins,
       CallerGroups* groups, Clock* clock, MetricsRegistry* metrics);
  ~Gate() { Stop(); }
  Gate(const Gate&) = delete;
  Gate& operator=(const Gate&) = delete;

  // [control] Call it before Start(), with the `client_buffer_bytes` of each API plugin.
  void FitToClientBuffer(uint64_t buffer_bytes) { queues_.FitToClientBuffer(buffer_bytes); }
  // [control] Call it after MemberHandle::Start(). The rules that the node has loaded are in force when it returns.
  void Start();
  // [control] Call it before the API plugins stop. Requests that wait, or would have to, fail as the node is stopping.
  void Stop();

  // [any] Has the contract of kw_kernel.submit().
  void Submit(kw_request* const* requests, size_t count);
  // [any] Requests that have passed go on to the policies. Watches must be opened there too.
  PolicyGate& policy() { return policy_; }
  // [any] The plugins receive the rules a moment later.
  void SetRules(const Rules& rules);
  // [any] Changes whenever the plugins have received new rules.
  [[nodiscard]] uint64_t rules_version() const { return rules_version_.load(); }
  // [any] Returns the name of the limit that has refused a request last, or nothing.
  [[nodiscard]] std::string FindRefusingRule() const;
  // [any] These return the longest wait of a request that is still delayed. The second one covers the limits that
  // expire, and the first one all other causes, so that a temporary limit cannot hide a forgotten one.
  [[nodiscard]] uint64_t longest_delay_ns() const { return lasting_delay_.longest_ns.load(); }
  [[nodiscard]] uint64_t longest_temporary_delay_ns() const { return temporary_delay_.longest_ns.load(); }
  // [any] These return the cause of the latest such delay that was long enough to make a request slow.
  [[nodiscard]] DelayCause FindDelayCause() const;
  [[nodiscard]] std::string FindTemporaryDelayRule() const;
  // [any]
  void SetAdministrators(Administrators administrators);
  // [core] Has the contract of Host::AdmitWatch(). A watch that replays no history must have a start_revision of 0.
  Outcome AdmitWatch(uint64_t watch_id, const kw_watch& watch, uint64_t now_ns, bool* is_paused);
  // [core] Returns the field "top" of the member's report.
  std::string FormatTopJson(const Ranking::Report& report);
  // [core]
  Ranking& ranking() { return ranking_; }

  // [core] These charge the work that the kernel reports to the host. RecordDelivery() returns whether the watch pauses.
  void RecordRequest(const kw_request& request, Outcome outcome, const Reply* maybe_reply, uint64_t now_ns);
  void RecordWatch(const kw_watch& watch, Outcome outcome, uint64_t now_ns);
  void RecordWatchEnd(uint64_t watch_id);
  bool RecordDelivery(uint64_t watch_id, const kw_admission_delivery& delivery);

 private:
  struct Plugin {
    std::string id;
    Role<kw_admission> role;
    uint64_t *delayed, *refused;  // Counters.
  };
  struct Metrics {
    uint64_t *waiting, *rules, *unenforced_rules;  // Gauges.
    uint64_t* watch_pauses;
  };
  struct QueueRule {
    std::string name;
    bool expires = false;
  };
  struct Delay {
    std::atomic<uint64_t> longest_ns = 0;
    DelayCause cause;  // The mutex guards it.
  };
  // The result of asking the plugins. Unless the request has passed, the candidate names the plugin that objects.
  struct Decision {
    int32_t code = KW_OK;
    kw_admission_verdict verdict = {};
    kw_error error;

    [[nodiscard]] bool has_passed() const { return code == KW_OK && verdict.delay_ns == 0; }
  };

  [[nodiscard]] bool IsActive(const Plugin& plugin) const;
  [[nodiscard]] bool IsAsked(const Plugin& plugin, RequestClass request_class) const;
  // Returns whether a request passes although a plugin objects, so that no rule can lock out an administrator.
  [[nodiscard]] bool IsOverruled(const kw_request& request, const Decision& decision) const;
  // The caller holds the mutex.
  void RefuseTimedOut(const Candidate& candidate, uint64_t now_ns);
  // The caller holds the mutex.
  void RecordDelay(const Candidate& oldest, uint64_t now_ns, Delay* delay);
  // Returns false if the rules have changed since `rules_version`, because a removed rule must not pause a watch.
  bool PauseWatch(uint64_t watch_id, uint64_t now_ns, uint64_t pause_ns, uint64_t rules_version);
  void AskPlugins(Candidate* candidate, uint64_t now_ns, Decision* decision) const;
  void HoldOrRefuse(Candidate candidate, uint64_t now_ns, const Decision& decision);
  void RunLoop();
  void WaitForWork(std::unique_lock<std::mutex>* lock);
  void PublishRules();
  void ReleaseDueRequests();
  void EndAbandonedRequests();
  void ResumeWatches(uint64_t until_ns);
  // Wakes the thread if it would sleep beyond `due_ns`. The caller holds the mutex.
  void WakeBy(uint64_t due_ns);

  core::MemberHandle* const node_;
  Clock* const clock_;
  PolicyGate policy_;
  std::vector<Plugin> plugins_;
  const Metrics metrics_;
  std::atomic<bool> has_rules_ = false;
  std::atomic<bool> enforces_rules_ = false;
  std::atomic<uint64_t> rules_version_ = 0;
  Delay lasting_delay_, temporary_delay_;
  Ranking ranking_;             // [core]
  uint64_t next_sweep_ns_ = 0;  // Of the gate's thread.
  std::thread thread_;

  mutable std::mutex mutex_;  // Guards what follows.
  std::condition_variable changed_;
  DelayQueues queues_;
  std::set<std::pair<uint64_t, uint64_t>> paused_watches_;  // The time at which each resumes, and its ID.
  std::map<uint64_t, uint64_t> resume_ns_by_watch_;
  Administrators administrators_;
  Rules rules_;
  std::map<uint64_t, QueueRule> rules_by_queue_;
  uint64_t refusing_queue_ = 0;
  bool are_rules_new_ = true;
  bool is_stopped_ = false;
  uint64_t wake_ns_ = 0;  // When the sleeping thread wakes by itself. It is 0 while the thread runs.
};

}  // namespace keyway::admission
