// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/core.h"

#include <algorithm>
#include <cstddef>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/base/mutant.h"
#include "kernel/raft/quorum.h"
#include "kernel/replica/recovery.h"

namespace keyway::core {
namespace {

constexpr int kRaftRoundsMax = 64;

kw_request* RequestOf(InboxNode* node) {
  return reinterpret_cast<kw_request*>(reinterpret_cast<char*>(node) - offsetof(kw_request, kernel));
}

// No tick may pass it: its lease would run out although it has come in time.
bool IsRenewal(InboxNode* node) {
  if (static_cast<InboxKind>(node->kind) != InboxKind::kRequest) return false;
  const Verb* const verb = VerbOf(*RequestOf(node));
  return verb != nullptr && verb->way == Way::kRenewLease;
}

}  // namespace

Core::Core(CoreConfig config, CoreDeps deps, Inbox* inbox)
    : self_(std::move(config), deps.logger, deps.metrics),
      deps_(deps),
      inbox_(inbox),
      state_({.cache_bytes = self_.config.cache_bytes,
              .recent_bytes = self_.config.recent_bytes,
              .txn_range_keys = self_.config.steps.apply_keys_per_turn / 8}),
      port_(&self_, deps.transport_plugin, deps.transport),
      engine_({deps.store_plugin, deps.store}, deps.executor, self_.config.steps.store_ops_per_call,
              [this](const std::string& error) {
                self_.Fail(self_.config.store_name + " cannot be written: " + error);
              }),
      log_(&self_, raft_, {deps.log_plugin, deps.log}, deps.executor),
      compaction_(self_.config, &state_, &engine_, deps.executor),
      checkpointer_({&self_, raft_, &state_, &engine_, &compaction_, &log_}, [this] { OnStoreWritten(); }),
      snapshot_sender_(&self_, raft_, &engine_, &port_),
      snapshot_installer_(
          {&self_, raft_, &state_, &engine_, &log_, &port_, deps.executor},
          {[this] { GiveUpState(); }, [this](const Applied& applied) { TakeUpState(applied); }}),
      roster_(&self_, raft_, &state_.members),
      farewells_(&self_, raft_, &state_),
      incarnations_(&roster_, &state_, &engine_),
      peers_({&self_, raft_, &roster_, &farewells_, &incarnations_, &port_}),
      joining_({&self_, &roster_, &peers_, &engine_}, [this] { OnNamed(); }),
      damage_({&self_, raft_, &roster_, &peers_, &engine_, deps.executor},
              [this] { service_.applier.ReadAgain(); }),
      marks_({&self_, raft_, &state_, &compaction_, &damage_, &port_},
             [this](const std::string& command) { service_.proposals.ProposeAlone(command); }),
      stall_(uint64_t{self_.config.election_ticks} * self_.config.tick_ms),
      service_(
          {&self_, raft_, &state_, &engine_, &port_, &compaction_, &checkpointer_, &damage_, &marks_, &peers_,
           &farewells_, &incarnations_, deps.executor, deps.metrics, deps.clock, deps.observing},
          [this](const raft::Entry& entry) { OnApplied(entry); }),
      published_({&self_, raft_, &state_, &damage_, &service_.reads, inbox}) {
  self_.has_volatile_store = engine_.is_volatile();
  Set(self_.metrics.quota_bytes, static_cast<int64_t>(self_.config.quota_bytes));
}

Core::~Core() = default;

// ---- the start -------------------------------------------------------------------------------------------

bool Core::Recover(std::string* error) {
  Recovered found;
  if (!Recovery(&self_, &state_, &engine_, log_.log()).Run(&found, error)) return false;
  service_.watches.Begin();
  MetaTable& meta = found.meta;
  roster_.SetAhead({0, std::move(meta.named_by)});
  if (found.is_waiting) return true;
  for (const auto& [member, incarnation] : meta.incarnations) incarnations_.Restore(member, incarnation);
  for (Member& member : meta.removed) farewells_.Restore(std::move(member));
  if (!found.damage.empty()) damage_.FoundAtStart(std::move(found.damage), found.is_incomplete);
  if (!meta.disputed.empty() && !state_.is_partial) damage_.RestoreDispute(meta.disputed);
  checkpointer_.Begin(found.stored, meta.promise);
  for (const raft::Entry& entry : found.log.entries) {
    if (entry.index <= found.stored.index) checkpointer_.OnApplied(entry.index, entry.data.size());
  }
  StartRaft(std::move(found.log));
  return true;
}

void Core::StartRaft(raft::InitialState initial) {
  published_.Begin(initial.hard_state.commit);
  self_.rare_metrics.SetLogFirst(initial.base_index + 1);
  LogPosition found{initial.hard_state.term, initial.base_index + initial.entries.size()};
  if (initial.promised_index != 0) found.index = kIndexUnknown;  // What it lacks is known, and being sent.
  peers_.Begin(found);
  const CoreConfig& config = self_.config;
  raft::Options options;
  options.id = member_id();
  options.election_ticks = config.election_ticks;
  options.heartbeat_ticks = 1;
  options.random_seed = self_.random();
  options.append_bytes_max = kAppendMessageBytesMax;
  options.inflight_bytes_max = kInflightBytesMax;
  options.inflight_messages_max = config.steps.inflight_messages_max;
  options.cache_bytes = kRaftCacheBytes;
  options.held_bytes_max = config.held_entries_bytes_max;
  raft_ = std::make_unique<raft::Raft>(options, std::move(initial));
  if (state_.is_partial) raft_->SetNeedsSnapshot(true);
  if (state_.members.IsRemoved(member_id())) Leave();
}

// A running cluster has told this node who it is.
void Core::OnNamed() {
  StartRaft({});
  peers_.Update();
  peers_.GreetAll();
}

void Core::Begin(uint64_t now_ns) {
  self_.now_ns = now_ns;
  service_.BeginTurn(self_.config.steps.apply_keys_per_turn);
  peers_.Update();
  published_.Update();
  if (raft_ == nullptr) return;
  DrainRaft();  // Applies what is committed, the initial members among it.
  if (raft_->IsVoter() && raft_->configuration().voters.size() == 1) raft_->Campaign();
}

// ---- the turn --------------------------------------------------------------------------------------------

// Returns whether reads have come, and nothing else.
bool Core::TakeInbox() {
  bool has_reads = false, has_others = false;
  const auto take = [&](InboxNode* item) {
    const bool is_read =
        static_cast<InboxKind>(item->kind) == InboxKind::kRequest && IsRead(*RequestOf(item));
    (is_read ? has_reads : has_others) = true;
    Take(item);
  };
  inbox_.Read(take, IsRenewal);
  return has_reads && !has_others;
}

void Core::Take(InboxNode* item) {
  switch (static_cast<InboxKind>(item->kind)) {
    case InboxKind::kRequest:
      return service_.Submit(RequestOf(item));
    case InboxKind::kJob:
      return std::unique_ptr<Job>(static_cast<Job*>(item))->Complete();
    case InboxKind::kCommand:
    case InboxKind::kClientCommand:
      return std::unique_ptr<Command>(static_cast<Command*>(item))->Run();
  }
}

bool Core::Turn(uint64_t now_ns) {
  self_.now_ns = now_ns;
  service_.BeginTurn(self_.config.steps.apply_keys_per_turn);
  if (!failed()) port_.BeginTurn(self_.config.steps.append_bytes_per_turn);
  const bool is_reads_only = TakeInbox();
  if (!failed() && raft_ != nullptr) {
    service_.proposals.Flush();
    service_.reads.Ask();
    DrainRaft();
    service_.reads.Run(self_.config.steps.read_keys_per_turn);
    // Reads alone change nothing that the rest looks at: a lone one would wait for all of it.
    has_more_ = (!is_reads_only || has_more_) && StepAll();
    has_more_ |= service_.is_due() || raft_->HasOutput() || port_.has_waiting();
  }
  if (failed() && !mutant::Is(mutant::kFailedCoreIsSilent)) service_.EndAll();
  service_.watches.Flush();
  service_.trails.Flush();
  published_.Update();
  return inbox_.is_waiting() || ((has_more_ || service_.intake.size() != 0) && !failed());
}

// A slice of all that takes several turns.
bool Core::StepAll() {
  service_.changes.Step();
  bool has_more = snapshot_installer_.Step();
  has_more |= service_.Step();
  const bool is_whole = !state_.is_partial && !damage_.is_incomplete();
  if (is_whole && !service_.reads.KeepsHistory()) has_more |= compaction_.Step();
  has_more |= state_.mvcc->DropStored(self_.config.steps.apply_keys_per_turn);
  has_more |= service_.watches.Step();
  has_more |= service_.own_proposals.ExpireMoreLeases();
  MaybeWriteStore(false);
  service_.proposals.Flush();
  DrainRaft();
  return has_more;
}

void Core::DrainRaft() {
  for (int round = 0; round < kRaftRoundsMax && !failed(); ++round) {
    service_.applier.Run();
    if (!raft_->HasOutput()) break;
    raft::Output output = raft_->TakeOutput();
    if (output.append.has_value()) log_.Append(std::move(*output.append));
    for (raft::Message& message : output.messages) port_.Send(std::move(message));
    if (!output.reads.empty()) {
      service_.reads.OnStates(output.reads);
      service_.reads.Ask();  // For those that have come meanwhile.
    }
    for (const raft::LogRead& read : output.log_reads) log_.Read(read);
    for (raft::NodeId peer : output.snapshots) {
      // From a damaged state it would be refused, after the peer has given up its own for it.
      const bool may = damage_.what().empty() && peers_.MayTakeSnapshot(peer);
      may ? snapshot_sender_.Start(peer) : raft_->OnSnapshotSent(peer, 0);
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
  if (deps_.on_applied) deps_.on_applied(entry.index);
}

void Core::OnRoleMayHaveChanged() {
  const Lead lead = {raft_->role(), raft_->leader(), raft_->term()};
  const Lead before = std::exchange(lead_, lead);
  if (lead == before) return;
  const bool leads = lead.role == raft::Role::kLeader, has_led = before.role == raft::Role::kLeader;
  if (leads && (!has_led || lead.term != before.term)) {
    Log(self_.logger, KW_LOG_INFO, "leader_elected", {{"member", HexId(member_id())}, {"term", lead.term}});
    snapshot_sender_.EndAll();  // Of an earlier term.
    state_.leases->Promote(static_cast<int64_t>(self_.now_ms()), 0);
    marks_.OnElected();
  }
  if (!leads && has_led) {
    Log(self_.logger, KW_LOG_INFO, "leadership_lost", {{"term", lead.term}, {"leader", HexId(lead.leader)}});
    state_.leases->Demote();
    snapshot_sender_.EndAll();
  }
  const bool is_other = lead.leader != before.leader || lead.term != before.term;
  if (is_other && lead.leader != 0) {
    if (lead.leader != before.leader) Add(self_.metrics.leader_changes, 1);
    if (!leads) {
      Log(self_.logger, KW_LOG_INFO, "following", {{"leader", HexId(lead.leader)}, {"term", lead.term}});
    }
    service_.OnLeader();
  } else if (is_other && before.leader != 0) {
    Log(self_.logger, KW_LOG_WARN, "leader_lost", {{"leader", HexId(before.leader)}, {"term", lead.term}});
    service_.OnLeaderLost();
  }
  if (mutant::Is(mutant::kRetriedAtOnce)) service_.proposals.OnEntryTerm(UINT64_MAX);
  if (lead.leader == 0) return;
  service_.proposals.Retry();
  service_.own_proposals.PublishSelf();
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
    marks_.Tick();
    marks_.Finish();
    damage_.Tick();
    LeaveIfDiskStalls();
    peers_.Tick();
    if (farewells_.Tick()) peers_.Update();
    snapshot_sender_.Tick();
    snapshot_installer_.Tick();
    MaybeWriteStore(false);
  } else {
    joining_.Tick();
  }
  SetMetrics();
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
  if (self_.ticks % 10 == 1) checkpointer_.TakeStats();
}

// ---- engine and snapshots --------------------------------------------------------------------------------

void Core::MaybeWriteStore(bool is_wanted) {
  if (state_.is_partial) return;
  if (service_.applier.is_within_entry() && !mutant::Is(mutant::kMidEntryWrite)) return;
  checkpointer_.MaybeWrite(is_wanted || service_.wants_store());
}

void Core::OnStoreWritten() {
  checkpointer_.MaybeTruncateLog(snapshot_sender_.FirstNeeded());
  snapshot_sender_.EndOutrun(checkpointer_.given_up());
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
  service_.TakeUpState(applied);
  peers_.Update();
}

// ---- leadership ------------------------------------------------------------------------------------------

void Core::LeaveIfDiskStalls() {
  if (mutant::Is(mutant::kStalledLeaderStays)) return;
  DiskStall::Look look;
  look.is_leader = raft_->role() == raft::Role::kLeader;
  look.durable = raft_->durable_index();
  look.last = raft_->last_index();
  look.stored = checkpointer_.stored().index;
  look.waits_for_store = checkpointer_.unstored_bytes() >= kUnstoredBytesMax;
  size_t others = 0;
  for (const raft::PeerProgress& peer : raft_->progress()) {
    if (peer.is_learner || !peer.recently_active) continue;
    ++others;
    look.match = std::max(look.match, peer.match_index);
  }
  look.can_be_spared = others >= raft::QuorumSize(raft_->configuration().voters.size());
  const uint64_t stalled_ms = stall_.Check(look, self_.now_ms());
  if (stalled_ms == 0) return;
  Log(self_.logger, KW_LOG_WARN, "disk_stalls",
      {{"durable_index", look.durable},
       {"last_index", look.last},
       {"stored_index", look.stored},
       {"stalled_ms", stalled_ms}});
  HandOver();
}

// To the voter that has most of the log, if one is there.
void Core::HandOver() {
  if (raft_ == nullptr || raft_->role() != raft::Role::kLeader) return;
  uint64_t best = 0, best_match = 0;
  for (const raft::PeerProgress& peer : raft_->progress()) {
    if (!peer.is_learner && peer.recently_active && !peer.in_snapshot && peer.match_index >= best_match) {
      best = peer.id;
      best_match = peer.match_index;
    }
  }
  if (best != 0) raft_->TransferLeadership(best);
}

// ---- the end ---------------------------------------------------------------------------------------------

void Core::BeginShutdown() {
  service_.Close();
  HandOver();
}

void Core::Finish() {
  service_.Close();
  inbox_.ReadWaiting(SIZE_MAX, [this](InboxNode* item) { Take(item); });
  service_.EndAll();
  service_.watches.Flush();
  service_.trails.Flush(true);
  snapshot_sender_.EndAll();
  if (!failed() && raft_ != nullptr) MaybeWriteStore(true);
  self_.End();
}

}  // namespace keyway::core
