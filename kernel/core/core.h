// SPDX-License-Identifier: Apache-2.0
//
// Core: all replicated state of one member and the one thread that owns it. Start reading here.
//
// It is driven by Turn(): take what the inbox holds (requests, peer frames, finished jobs, ticks), let
// Raft and the state machine act on it, hand out what came of it (log appends, frames, engine writes,
// replies, watch events). It touches the world through the plugin tables and the Executor only, so the
// daemon and the simulator run the same code.
//
//   core.cc        the turn; ticks
//   core_life.cc   the parts; the start; the end
//   core_lead.cc   changes of the leader
//   core_peers.cc  frames of other members
//
// What clients are owed is in kernel/service; what keeps this member one with the others and with its disk, in
// kernel/replica. Here is who calls whom, in which order.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/base/executor.h"
#include "kernel/core/append_pacer.h"
#include "kernel/core/inbox_reader.h"
#include "kernel/core/member_lifecycle.h"
#include "kernel/core/published_state.h"
#include "kernel/engine/engine.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/store/checkpointer.h"
#include "kernel/replica/store/compaction.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/integrity/digest_marks.h"
#include "kernel/replica/log/disk_stall.h"
#include "kernel/replica/membership/farewells.h"
#include "kernel/replica/membership/incarnations.h"
#include "kernel/replica/log/log_lane.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/membership/roster.h"
#include "kernel/replica/self.h"
#include "kernel/replica/snapshot/snapshot_installer.h"
#include "kernel/replica/snapshot/snapshot_sender.h"
#include "kernel/service/service.h"
#include "kernel/state/state.h"

namespace keyway::core {

class Core {
 public:
  // `inbox` is where finished jobs come back to; outlives this.
  Core(CoreConfig config, CoreDeps deps, Inbox* inbox);
  ~Core();
  Core(const Core&) = delete;
  Core& operator=(const Core&) = delete;

  // [control] Reads the engine and the log back. False with a reason that says what to do.
  [[nodiscard]] bool Recover(std::string* error);
  // [control] Instead of Recover(), host/offline loads the state through these parts and then calls Replay().
  struct OfflineParts {
    Self* self;
    State* state;
    Engine* engine;
  };
  OfflineParts LendParts() { return {&self_, &state_, &engine_}; }
  // [control] Applies the committed entries of `log` in memory, under a new random identity. The executor must run
  // each job at once. Returns false and sets `error` if an entry cannot be applied.
  [[nodiscard]] bool Replay(raft::InitialState log, std::string* error);
  Applied applied() const { return checkpointer_.Current(); }
  // [core] First thing: joins the transport, stands for election if alone.
  void Begin(uint64_t now_ns);
  // [core] One turn. Returns whether there is more to do at once.
  bool Turn(uint64_t now_ns);
  // [core] The time at which the next turn is needed even if nothing arrives, or 0 if there is none.
  uint64_t due_ns() const;

  // ---- commands, [core], between turns or from Command nodes ----
  void Tick();
  void OnPeerState(uint64_t peer, uint32_t state);  // KW_PEER_
  void OnFrame(uint64_t peer, std::string_view bytes);
  void OpenWatch(uint64_t id, const kw_watch& watch) { service_.watches.Open(id, watch); }
  void Refuse(kw_request* request, Outcome outcome, std::string_view text) {
    service_.requests.Open(request).Fail(outcome, text);
  }
  void RefreshSettings() { self_.host->OnRulesChanged(KW_RULE_SETTING); }
  bool WantsRequestTimes() const { return self_.host->WantsRequestTimes(); }
  Watches& watches() { return service_.watches; }
  // Starts to wait until a stop would not cost the quorum. may_stop() says when. See replica/safe_stop.h.
  void RequestStop() { lifecycle_.safe_stop.RequestStop(); }
  bool may_stop() const { return failed() || is_fenced() || lifecycle_.safe_stop.may_stop(); }
  // Hands leadership over if there is somebody; handed_over() says when it is gone, or that there is nobody.
  void BeginShutdown();
  bool handed_over() const {
    return raft_ == nullptr || raft_->role() != raft::Role::kLeader ||
           (service_.is_closed() && !raft_->transferring());
  }
  // Ends all that is owed, and writes what the engine does not have yet.
  void Finish();

  const kw_node_state* state() const { return published_.state(); }
  void SetLoading(bool is_loading);  // [control] See kw_node_state.
  const Discovery& discovery() const { return lifecycle_.discovery; }
  bool failed() const { return self_.failed(); }
  bool is_fenced() const { return !self_.fence.empty(); }  // By a failover: see replica/membership/fence.h.
  const std::string& failure() const { return self_.failure(); }
  FailureReason failure_reason() const { return self_.failure_reason(); }  // Also after Recover() has failed.
  uint64_t member_id() const { return self_.identity.member_id; }          // 0: not named yet.

  // For tests and the simulator. The digest is that of the applied index only when compactions are
  // done (they run in the background, at a pace of their own on each member), and not while apply waits
  // for the engine in the middle of an entry, nor before a snapshot is installed in full.
  uint64_t digest() const { return state_.digest(); }
  bool digest_is_final() const {
    return compaction_.IsDone() && !service_.applier.is_within_entry() && !state_.is_partial &&
           !damage_.is_incomplete();
  }
  // Whether the start has found that something is lost of which nothing is known: see damage.h.
  bool is_incomplete() const { return damage_.is_incomplete(); }
  const raft::Raft* raft() const { return raft_.get(); }
  const mvcc::Mvcc& mvcc() const { return *state_.mvcc; }
  const Membership& membership() const { return state_.members; }
  const Rules& rules() const { return state_.rules; }
  const LiveOptions& live_options() const { return self_.config; }
  const LeaseTable& leases() const { return *state_.leases; }
  // Whether it owes nobody anything any more.
  bool HoldsNothing() const {
    return service_.requests.size() + service_.intake.size() == 0 &&
           service_.watches.hub().stats().watches == 0;
  }
  // The process dies: nobody is answered any more.
  void Abandon() { service_.requests.Abandon(); }
  // Whether this node refuses the member from now on if it comes with another data directory.
  bool remembers(uint64_t member) const { return incarnations_.IsKept(member); }

 private:
  // ---- core.cc ----
  bool TakeInbox();
  size_t Take(InboxNode* item);
  bool StepAll();
  bool StepStore();
  void DrainRaft();
  void OnApplied(const raft::Entry& entry);
  bool IsStoreAwaited() const;
  void MaybeWriteStore(bool is_wanted);
  void TruncateLog();
  void OnStoreWritten();
  void GiveUpState();
  void TakeUpState(const Applied& applied);
  void SetMetrics();

  // ---- core_life.cc ----
  void StartRaft(raft::InitialState initial);
  void OnNamed();
  void OnBootstrapped(raft::InitialState log);
  void BeginRaft();
  MemberLifecycle MakeLifecycle();

  // ---- core_lead.cc ----
  void OnRoleMayHaveChanged();
  // `gap_ns` is the time since the previous turn began.
  void ExtendLeasesAfterPause(uint64_t gap_ns);
  void LeaveIfDiskStalls();
  void HandOver();

  // ---- core_peers.cc ----
  void DispatchFrame(const FrameHeader& header, Reader reader);
  void OnRaftMessage(const FrameHeader& header, Reader* reader);
  void OnRefused(uint64_t from, const Peers::Refused& refused);
  void Leave();

  // Who leads, as this member saw it last.
  struct Lead {
    raft::Role role = raft::Role::kFollower;
    uint64_t leader = 0, term = 0;
    friend bool operator==(const Lead&, const Lead&) = default;
  };

  Self self_;
  const CoreDeps deps_;
  InboxReader inbox_;

  // Replicated state.
  State state_;
  std::unique_ptr<raft::Raft> raft_;  // Null until this node knows who it is.

  // kernel/replica.
  PeerPort port_;
  Engine engine_;
  LogLane log_;
  Compaction compaction_;
  Checkpointer checkpointer_;
  SnapshotSender snapshot_sender_;
  SnapshotInstaller snapshot_installer_;
  Roster roster_;
  Farewells farewells_;
  Incarnations incarnations_;
  Peers peers_;
  Damage damage_;
  DigestMarks marks_;
  DiskStall stall_;

  Service service_;
  MemberLifecycle lifecycle_;
  PublishedState published_;
  Lead lead_;
  // These decide when the next turn runs.
  struct {
    bool has_more = false;  // At once.
    AppendPacer pacer;
  } next_turn_;
  uint64_t ticked_ns_ = 0;  // Heartbeats go out with ticks.
};

}  // namespace keyway::core
