// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/core.h"

#include <algorithm>
#include <cstddef>
#include <utility>

#include "kernel/service/prefetch.h"

namespace keyway::core {
namespace {

constexpr int kRaftRoundsMax = 64;

kw_request* RequestOf(InboxNode* node) {
  return reinterpret_cast<kw_request*>(reinterpret_cast<char*>(node) - offsetof(kw_request, kernel));
}

// Prepares for the two items that follow `item`.
void PrefetchAfter(InboxNode* item) {
  const auto is_request = [](InboxNode* node) {
    return node != nullptr && static_cast<InboxKind>(node->kind) == InboxKind::kRequest;
  };
  if (!is_request(item->next)) return;
  if (is_request(item->next->next)) PrefetchFirstOp(*RequestOf(item->next->next));
  PrefetchFirstPut(*RequestOf(item->next));
}

// No tick may pass it: its lease would run out although it has come in time.
bool IsUrgentNode(InboxNode* node) {
  return static_cast<InboxKind>(node->kind) == InboxKind::kRequest && IsRenewal(*RequestOf(node));
}

}  // namespace

// ---- the turn --------------------------------------------------------------------------------------------

// Returns whether reads have come, and nothing else.
bool Core::TakeInbox() {
  bool has_reads = false, has_others = false;
  const auto take = [&](InboxNode* item) {
    const bool is_read =
        static_cast<InboxKind>(item->kind) == InboxKind::kRequest && IsRead(*RequestOf(item));
    (is_read ? has_reads : has_others) = true;
    if (!is_read) PrefetchAfter(item);
    return Take(item);
  };
  inbox_.Read(take, IsUrgentNode);
  return has_reads && !has_others;
}

// Returns what its permissions have cost, in keys.
size_t Core::Take(InboxNode* item) {
  switch (static_cast<InboxKind>(item->kind)) {
    case InboxKind::kRequest:
      service_.Submit(RequestOf(item));
      break;
    case InboxKind::kJob:
      std::unique_ptr<Job>(static_cast<Job*>(item))->Complete();
      break;
    case InboxKind::kCommand:
    case InboxKind::kClientCommand:
      std::unique_ptr<Command>(static_cast<Command*>(item))->Run();
      break;
  }
  return state_.users.work().Take();
}

bool Core::Turn(uint64_t now_ns) {
  ExtendLeasesAfterPause(now_ns - std::min(now_ns, self_.now_ns));
  self_.now_ns = now_ns;
  service_.ResetBudgets(self_.config.steps.apply_keys_per_turn);
  if (!failed()) port_.BeginTurn(self_.config.steps.append_bytes_per_turn);
  const bool is_reads_only = TakeInbox();
  service_.TakeWaiting();
  const bool is_apply_due = !failed() && raft_ != nullptr && service_.applier.is_due();
  self_.background->NoteBacklog(inbox_.is_waiting() || service_.intake.size() != 0 || is_apply_due);
  self_.background->Update();
  if (!failed() && raft_ != nullptr) {
    service_.proposals.Flush();
    service_.reads.Ask();
    DrainRaft();
    // A write needs several turns, so long reads must not fill them while a light writer waits.
    const size_t writes = service_.intake.GetWindow(1)->in_flight();
    const size_t read_keys = self_.config.steps.read_keys_per_turn;
    service_.reads.Run(writes != 0 && writes <= kSmallKeysMax ? read_keys / 8 + 1 : read_keys);
    // Reads alone change nothing that the rest looks at: a lone one would wait for all of it.
    next_turn_.has_more = (self_.background->TakeRefusal() || !is_reads_only || next_turn_.has_more) && StepAll();
    next_turn_.has_more |= service_.is_due() || next_turn_.pacer.IsDue(*raft_, now_ns) || port_.has_waiting();
  }
  if (failed()) service_.EndAll();
  SetMetrics();  // Before the watches are flushed, so that /metrics is never behind an event that a client has.
  service_.watches.Flush();
  published_.Update();
  service_.availability.Publish();
  self_.host->OnTurnEnd(/*is_last=*/false);
  return inbox_.is_waiting() || ((next_turn_.has_more || service_.intake.is_due()) && !failed());
}

uint64_t Core::due_ns() const {
  if (failed() || raft_ == nullptr) return 0;
  uint64_t earliest_ns = 0;
  for (const uint64_t ns : {raft_->HasOutput() ? next_turn_.pacer.due_ns() : 0, service_.reads.due_ns(),
                            service_.watches.hub().followers_due_ns()}) {
    if (earliest_ns == 0 || (ns != 0 && ns < earliest_ns)) earliest_ns = ns;
  }
  return earliest_ns;
}

// A slice of all that takes several turns.
bool Core::StepAll() {
  service_.changes.Step();
  bool has_more = snapshot_installer_.Step();
  has_more |= snapshot_sender_.Step(checkpointer_.IsCompactionStored(), checkpointer_.hold().IsStalled());
  has_more |= service_.Step();
  has_more |= StepStore();
  has_more |= state_.mvcc->DropStored(self_.config.steps.apply_keys_per_turn);
  has_more |= service_.watches.Step();
  service_.own_proposals.ExpireMoreLeases();
  MaybeWriteStore(false);
  service_.proposals.Flush();
  DrainRaft();
  return has_more;
}

// Runs a step of the compaction and of the index checkpoint, which wait for each other.
bool Core::StepStore() {
  if (state_.is_partial) return false;
  const bool is_damaged = !damage_.what().empty();
  if (is_damaged) checkpointer_.index().Invalidate();
  if (damage_.is_incomplete()) return false;
  // A backup advances its hold only on a member that serves, and the snapshot would delete those records anyway.
  if (snapshot_installer_.wants_store()) checkpointer_.hold().Renew(0);
  CompactedSweep& sweep = checkpointer_.sweep();
  if (!is_damaged)
    sweep.Step([this](int32_t code, const std::string& error) { damage_.OnReadError(code, error); });
  const bool is_held = checkpointer_.index().is_within_key() || snapshot_sender_.needs_versions();
  const bool may_compact = !service_.reads.KeepsHistory() && !sweep.is_active() && !is_held;
  // A physical compaction and a hash are requests that wait for the compaction, so it does not yield to others.
  const bool is_overdue = checkpointer_.IsCompactionOverdue() || IsStoreAwaited();
  const bool has_more = may_compact && checkpointer_.StepCompaction(is_overdue);
  return (!is_damaged && checkpointer_.index().Step(is_overdue)) || has_more;
}

void Core::DrainRaft() {
  for (int round = 0; round < kRaftRoundsMax && !failed(); ++round) {
    service_.applier.Run();
    if (!next_turn_.pacer.IsDue(*raft_, self_.now_ns)) break;
    next_turn_.pacer.RecordOutput(*raft_, self_.now_ns);
    raft::Output output = raft_->TakeOutput();
    if (output.append.has_value()) log_.Append(std::move(*output.append));
    for (raft::Message& message : output.messages) {
      service_.availability.AddHealth(&message);
      port_.Send(std::move(message));
    }
    if (!output.reads.empty()) {
      service_.reads.OnStates(output.reads);
      for (const raft::ReadState& read : output.reads) {
        if (!read.failed) self_.host->OnReadIndex(read.context, read.index);
      }
      service_.reads.Ask();  // For those that have come meanwhile.
    }
    for (const raft::LogRead& read : output.log_reads) log_.Read(read);
    for (raft::NodeId peer : output.snapshots) {
      // From a damaged state it would be refused, after the peer has given up its own for it.
      const bool may = damage_.what().empty() && peers_.MayTakeSnapshot(peer);
      const bool is_incremental = state_.members.version() >= kIncrementalSnapshotsSince;
      const auto kind = is_incremental ? SnapshotSender::Kind::kIncremental : SnapshotSender::Kind::kWhole;
      may ? snapshot_sender_.Start(peer, kind) : raft_->OnSnapshotSent(peer, 0);
    }
  }
  OnRoleMayHaveChanged();
}

// All of the entry is in the state.
void Core::OnApplied(const raft::Entry& entry) {
  const bool is_of_new_term = entry.term != raft_->TermAt(entry.index - 1);
  const bool is_configuration = entry.kind == raft::EntryKind::kConfiguration;
  service_.OnApplied();
  checkpointer_.OnApplied(entry.index, entry.data.size());
  if (is_configuration) raft_->ApplyConfiguration(state_.members.Configuration());
  raft_->OnApplied(entry.index);
  if (is_configuration) {
    peers_.Update();
    if (state_.members.IsRemoved(member_id()) && !peers_.is_leaving()) Leave();
    if (failed()) return;
  }
  if (is_of_new_term) service_.proposals.OnEntryTerm(entry.term);
  // No client could renew a lease until now, which may be long after the election if the followers needed a snapshot.
  if (is_of_new_term && entry.term == raft_->term() && raft_->role() == raft::Role::kLeader) {
    state_.leases->RestartClocks(static_cast<int64_t>(self_.now_ms()));
  }
  if (deps_.on_applied) deps_.on_applied(entry.index);
}

void Core::Tick() {
  ++self_.ticks;
  if (failed()) return;
  if (raft_ != nullptr) {
    const uint64_t late_ns = uint64_t{2'000'000} * self_.config.tick_ms;
    const uint64_t before_ns = std::exchange(ticked_ns_, self_.now_ns);
    if (raft_->role() == raft::Role::kLeader && before_ns != 0 && self_.now_ns - before_ns > late_ns) {
      Add(self_.metrics.late_heartbeats, 1);
    }
    raft_->Tick();
    DrainRaft();
    service_.Tick();
    if (!state_.is_partial) state_.mvcc->AgeCache(self_.config.tick_ms);
    marks_.Tick();
    marks_.Finish();
    damage_.Tick();
    if (!self_.config.keeps_slow_leader) LeaveIfDiskStalls();
    peers_.Tick();
    if (farewells_.Tick()) peers_.Update();
    snapshot_sender_.Tick();
    snapshot_installer_.Tick();
    // The disk may fill up, or the member may catch up, while no client writes.
    if (self_.ticks % 10 == 0 && checkpointer_.is_retaining_log() && !state_.is_partial) TruncateLog();
    MaybeWriteStore(false);
  } else {
    lifecycle_.joining.Tick();
  }
  if (!failed()) lifecycle_.Tick(is_fenced());
  if (self_.ticks % 10 == 1) checkpointer_.TakeStats();
}

void Core::SetMetrics() {
  const CoreMetrics& metrics = self_.metrics;
  const watch::Stats watches = service_.watches.hub().stats();
  Set(metrics.watchers, static_cast<int64_t>(watches.watches));
  Set(metrics.events, static_cast<int64_t>(watches.events));
  Set(metrics.revision, state_.mvcc->revision());
  Set(metrics.compact_revision, state_.mvcc->compact_revision());
  Set(metrics.keys, static_cast<int64_t>(state_.mvcc->key_count()));
  Set(metrics.puts, static_cast<int64_t>(state_.puts));
  Set(metrics.put_bytes, static_cast<int64_t>(state_.put_bytes));
  Set(metrics.proposals_pending, static_cast<int64_t>(service_.proposals.size()));
}

// ---- engine and snapshots --------------------------------------------------------------------------------

bool Core::IsStoreAwaited() const {
  return service_.wants_store() || snapshot_sender_.awaits_compaction() || snapshot_installer_.wants_store();
}

void Core::MaybeWriteStore(bool is_wanted) {
  if (state_.is_partial || snapshot_installer_.holds_store()) return;
  if (service_.applier.is_within_entry()) return checkpointer_.MaybeWriteAhead();
  checkpointer_.MaybeWrite(is_wanted || IsStoreAwaited() || checkpointer_.index().wants_store());
}

void Core::TruncateLog() {
  checkpointer_.MaybeTruncateLog(snapshot_sender_.FirstNeeded());
  snapshot_sender_.EndOutrun(checkpointer_.given_up());
}

void Core::OnStoreWritten() {
  TruncateLog();
  service_.OnStored();
  marks_.Finish();
}

// A snapshot comes instead of the state: what is under way over the old one is void.
void Core::GiveUpState() {
  service_.GiveUpState();
  compaction_.Clear();
  checkpointer_.OnInstall();
  marks_.Clear();
}

void Core::TakeUpState(const Applied& applied) {
  checkpointer_.OnInstalled(applied);
  damage_.OnInstalled();
  if (snapshot_installer_.has_kept_records()) marks_.PlanScrub();
  service_.TakeUpState(applied);
  peers_.Update();
}

}  // namespace keyway::core
