// SPDX-License-Identifier: Apache-2.0
//
// PolicyGate is the last step before the member. It asks the plugins that have authorize() about each request and each watch,
// and asks again about open watches. Nothing passes without an explicit KW_OK from all of them. Without such a plugin, it
// only forwards its calls. Decisions are made before a command is proposed, so applying the log never depends on them.
//
// Only a denial ends a stream. Without a decision, a watch is paused and a lease renewal waits, and the gate asks again.
//
// An answer that a plugin gives at once is handled on the caller's thread. Later answers and deadlines are handled on the
// gate's own thread. One mutex guards the members, and no plugin is called under it.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "host/auth/caller_groups.h"
#include "kernel/api/member_handle.h"
#include "kernel/base/clock.h"
#include "kernel/base/metrics.h"
#include "kernel/plugin/tables.h"

namespace keyway::admission {

class PolicyGate {
 public:
  // The stored users, as this member has applied them.
  struct Users {
    bool is_known = false;  // It is false until the member has loaded or received the cluster's state.
    bool is_auth_enabled = true;
    std::map<std::string, std::vector<std::string>, std::less<>> roles_by_user;
  };

  // The pointers are borrowed, and must outlive this object. The plugins must stop before it is destroyed.
  PolicyGate(core::MemberHandle* node, const std::vector<std::pair<std::string, Role<kw_admission>>>& plugins,
             CallerGroups* groups, Clock* clock, MetricsRegistry* metrics);
  ~PolicyGate() { Stop(); }
  PolicyGate(const PolicyGate&) = delete;
  PolicyGate& operator=(const PolicyGate&) = delete;

  // [control] These have the contracts of Gate's functions.
  void Start();
  void Stop();

  [[nodiscard]] bool has_policies() const { return !policies_.empty(); }
  // [any]
  void SetUsers(Users users);

  // [any] These have the contracts of kw_kernel's functions. `is_in_submit` says that the API plugin's call is still running.
  void Submit(kw_request* const* requests, size_t count, bool is_in_submit);
  uint64_t OpenWatch(const kw_watch& watch);
  void CreditWatch(uint64_t watch_id, uint64_t bytes);
  void RequestProgress(const kw_watch_sink* sink, std::span<const uint64_t> watch_ids, void* ctx);
  void CloseWatch(uint64_t watch_id);

  // [core] Returns the decision about a watch that the kernel is opening.
  Outcome GetWatchOutcome(uint64_t watch_id) const;
  // [core] Call it when a watch was refused or has ended.
  void ForgetWatch(uint64_t watch_id);

 private:
  struct Policy {
    std::string id;
    Role<kw_admission> role;
    uint64_t *denied, *failed;  // Counters.
  };
  struct Watch;
  struct Check;
  using CheckPtr = std::shared_ptr<Check>;

  std::shared_ptr<const Users> GetUsers() const;
  // Continues a check. Returns true if all policies allow it. Otherwise the check has been refused, or waits.
  bool Advance(const CheckPtr& check, const Users& users);
  int32_t AskPolicy(const CheckPtr& check, const Users& users);
  // Takes the answer of the current policy, and returns whether the check continues with another question.
  bool AcceptAnswer(Check* check, int32_t code);
  void LookUpLease(const CheckPtr& check);
  // Takes the keys of the lease, and returns whether the policies have allowed all of them already.
  static bool AcceptLeaseKeys(Check* check);
  void Pass(const CheckPtr& check);
  void Refuse(Check* check, Outcome outcome, std::string text);
  // Lets a lease renewal without a decision wait for another attempt. Returns false if it must be refused instead.
  bool DeferRenewal(const Check& failed);
  void Park(const CheckPtr& check);
  static void Wake(Check* check, int32_t code, const kw_error* maybe_error);
  void Resume(const CheckPtr& check);

  void CheckWatch(std::shared_ptr<Watch> watch);
  void FinishWatchCheck(const Check& check, Outcome outcome);
  // The caller of these five holds the mutex.
  Watch* FindHeldWatch(uint64_t watch_id) const;
  void ScheduleWatch(Watch* watch, uint64_t due_ns);
  // Lets the watch receive events until `pause_ns`. With 0, it is paused at once.
  void AllowEventsUntil(Watch* watch, uint64_t pause_ns);
  void RequireNewDecision(Watch* watch, uint64_t now_ns);
  void OpenDecidedWatches(const std::string& address);

  void RunLoop();
  void EndOverdueChecks(uint64_t now_ns);
  // Makes all open watches due if a policy or the users have changed.
  void FollowPolicyChanges();
  // These return whether they have stopped only to let other work run.
  bool PauseUnconfirmedWatches(uint64_t now_ns);
  bool CheckDueWatches(uint64_t now_ns);

  core::MemberHandle* const node_;
  CallerGroups* const groups_;
  Clock* const clock_;
  std::vector<Policy> policies_;
  uint64_t policy_versions_ = 0;  // Their sum, as the gate's thread saw it last.
  uint64_t scheduled_epoch_ = 0;  // The epoch in which that thread last made all watches due.
  std::thread thread_;

  mutable std::mutex mutex_;  // Guards what follows.
  std::condition_variable changed_;
  std::shared_ptr<const Users> users_ = std::make_shared<const Users>();
  std::set<CheckPtr> parked_;
  std::vector<CheckPtr> answered_;  // These are still in `parked_`.
  std::map<uint64_t, std::shared_ptr<Watch>> watches_;
  // The watches that the kernel has not received yet, by connection. Clients expect them to be created in order.
  std::map<std::string, std::deque<std::shared_ptr<Watch>>> held_watches_;
  std::set<std::pair<uint64_t, uint64_t>>
      watch_schedule_;  // The time of each open watch's next check, and its ID.
  std::set<std::pair<uint64_t, uint64_t>> pause_schedule_;  // The same for its pause.
  size_t recheck_count_ = 0;                                // The running checks of open watches.
  uint64_t epoch_ = 0;  // It grows when earlier decisions may have become wrong.
  bool is_stopped_ = false;
};

}  // namespace keyway::admission
