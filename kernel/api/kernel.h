// SPDX-License-Identifier: Apache-2.0
//
// Kernel is everything that the host can do on a member's core thread. The opposite direction is kernel/base/host.h.
//
// No operation writes the replicated state. The host proposes a command, Raft orders it, and every member applies it
// without asking its host. Members with different hosts or options therefore keep the same state.
//
// Like its view, a Kernel is a handle that is cheap to copy. It is valid as long as the Host that received it. No
// operation blocks, and all except Post() must run on the core thread.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "kernel/api/view.h"
#include "kernel/service/read/read_task.h"

namespace keyway::core {

class Kernel : public KernelView {
 public:
  // The core creates it, and passes it to CoreDeps::make_host.
  explicit Kernel(Service* service) : KernelView(service) {}

  // ---- Clients' requests ----
  // An Answer is the duty to respond to one request. The host completes it, or returns it through one of these.

  // Proposes a request that changes a rule, and responds when it is applied. A `value` or a `name` replaces the
  // requested one.
  void ProposeRuleChange(Answer answer, std::string value = "", std::string name = "");
  // Starts the request again when the state is no longer partial.
  void RetryAfterSnapshot(Answer answer);
  // Runs `task`, which holds an Answer, in bounded steps among the other reads.
  void ScheduleRead(std::shared_ptr<ReadTask> task);
  // Starts a range for such a task. It may fill the cache. `reply` and the slices of `range` must outlive the reader.
  std::unique_ptr<mvcc::RangeReader> BeginRange(const kw_range& range, Reply* reply);
  // Calls Host::AdmitWatch() again for every open watch before it receives more events.
  void ReadmitWatches();

  // ---- The host's own proposals ----
  // A proposal can be lost, as in a change of leader. Watch the state, and propose again.

  void ProposeCompaction(int64_t revision);
  // Removes a rule of the kind KW_RULE_RESTORE.
  void ProposeRestoreRuleEnd(std::string_view name);
  // It has no effect on an alarm that a client has raised.
  void ProposeAlarmEnd(const Alarm& alarm);
  // On the leader, promotes or removes a member. It fails if the change is unsafe, or with LEADER_CHANGED if the change
  // has to wait. Host::OnMemberChange() reports the applied change.
  Outcome ProposeMemberChange(ChangeKind kind, uint64_t member);

  // ---- Other members ----

  // On the leader, starts a transfer to `voter`. Raft abandons a transfer that takes too long.
  void TransferLeadership(uint64_t voter);
  // Requests a read index for Host::OnReadIndex(). Contexts must grow. The kernel's own count up from start_id().
  void RequestReadIndex(uint64_t context);
  // Sets the figure that the leader sees in this member's PeerStatus. The host defines its scale.
  void ReportSlowness(uint64_t slowness);
  // These reach the member's Host::OnPeerQuery() and Host::OnPeerAnswer(), unless the message is lost.
  void SendPeerQuery(uint64_t member, std::string_view body);
  void SendPeerAnswer(uint64_t member, std::string_view body);

  // ---- This member ----

  void SetLiveOptions(const LiveOptions& options);
  // Call it on each tick. While memory is short, the caches shrink step by step, and the plugins are notified.
  void SetMemoryShort(bool is_short);
  // Lowers the bounds on one response and on one revision's events, which were derived at the start.
  void LimitLargeItems(uint64_t bytes_max);
  // Runs `work` on the core thread, unless the member has stopped by then. Any thread may call it.
  void Post(std::function<void()> work);
  // Runs `work`, which may block, on the lane for reports. Then `done` runs as if it were posted.
  void RunBlocking(std::function<void()> work, std::function<void()> done);
  Logger* logger() const { return self_->logger; }
  MetricsRegistry* metrics() const;
};

}  // namespace keyway::core
