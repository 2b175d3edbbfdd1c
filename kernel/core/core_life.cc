// SPDX-License-Identifier: Apache-2.0
//
// How a member is put together, starts and ends.
#include <algorithm>
#include <atomic>
#include <memory>
#include <utility>

#include "kernel/api/kernel.h"
#include "kernel/base/limits.h"
#include "kernel/core/core.h"
#include "kernel/replica/recovery.h"
#include "kernel/service/users/initial_auth.h"

namespace keyway::core {
namespace {

CoreConfig LimitToPlugins(CoreConfig config, const CoreDeps& deps) {
  const uint64_t bytes = std::min(deps.store->value_bytes_max, deps.transport->frame_bytes_max);
  config.request_capacity_bytes =
      std::clamp<uint64_t>(bytes - std::min<uint64_t>(bytes, kFrameSlackBytes), kRequestBytesBase, kRequestBytesMax);
  return config;
}

}  // namespace

Core::Core(CoreConfig config, CoreDeps deps, Inbox* inbox)
    : self_(LimitToPlugins(std::move(config), deps), deps.logger, deps.metrics),
      deps_(deps),
      inbox_(inbox),
      state_({.cache_bytes = self_.config.cache_bytes,
              .recent_bytes = self_.config.recent_bytes,
              .txn_range_keys = self_.config.steps.apply_keys_per_turn / 8,
              .index_fanout = self_.config.steps.index_fanout}),
      port_(&self_, deps.transport_plugin, deps.transport),
      engine_({deps.store_plugin, deps.store}, deps.executor, self_.config.steps.store_ops_per_call,
              [this](const std::string& error) {
                self_.Fail(self_.config.store_name + " cannot be written: " + error,
                           engine_.write_failure_reason());
              }),
      log_(&self_, raft_, {deps.log_plugin, deps.log}, deps.executor),
      compaction_(self_.config, &state_, &engine_, deps.executor),
      checkpointer_({&self_, raft_, &state_, &engine_, &compaction_, &log_}, [this] { OnStoreWritten(); }),
      snapshot_sender_(&self_, raft_, &engine_, &port_, &state_),
      snapshot_installer_(
          {&self_, raft_, &state_, &engine_, &log_, &port_, deps.executor, deps.measure_store_space,
           [this] { return checkpointer_.IsAllStored(); }},
          {[this] { GiveUpState(); }, [this](const Applied& applied) { TakeUpState(applied); }}),
      roster_(&self_, raft_, &state_.members),
      farewells_(&self_, raft_, &state_),
      incarnations_(&roster_, &state_, &engine_),
      peers_({&self_, raft_, &roster_, &farewells_, &incarnations_, &port_}),
      damage_({&self_, raft_, &roster_, &peers_, &engine_, deps.executor},
              [this] { service_.applier.ReadAgain(); }),
      marks_({&self_, raft_, &state_, &compaction_, &damage_, &port_},
             [this](const std::string& command) { service_.proposals.ProposeAlone(command); }),
      stall_(uint64_t{self_.config.election_ticks} * self_.config.tick_ms),
      service_({&self_, raft_, &state_, &engine_, &port_, &compaction_, &checkpointer_, &damage_, &marks_,
                &peers_, &farewells_, &incarnations_, deps.executor, deps.metrics, inbox,
                &std::addressof(lifecycle_)->failover},
               [this](const raft::Entry& entry) { OnApplied(entry); }),
      lifecycle_(MakeLifecycle()),
      published_({&self_, raft_, &state_, &roster_, &damage_, &service_.reads, &service_.upgrade,
                  &service_.availability, inbox}) {
  self_.has_volatile_store = engine_.is_volatile();
  if (deps.make_host) service_.SetHost(deps.make_host(Kernel(&service_)));
}

Core::~Core() {
  self_.host = NoHost();
  self_.background->Clear();
}

MemberLifecycle Core::MakeLifecycle() {
  return {
      Discovery({&self_, raft_, &peers_, &port_, &engine_, &log_},
                [this](raft::InitialState log) { OnBootstrapped(std::move(log)); }),
      ClusterProbe({&self_, raft_, &state_, &roster_, &incarnations_, &peers_, &port_, &engine_, &lifecycle_.fence}),
      Joining({&self_, &roster_, &peers_, &engine_, &lifecycle_.discovery}, [this] { OnNamed(); }),
      JoinRequests({&self_, raft_, &state_, &peers_, &port_, &farewells_, &incarnations_, &service_.changes,
                    &lifecycle_.probe}),
      SafeStop({&self_, raft_, &state_, &damage_, &peers_, &port_}),
      Fence({&self_, raft_, &state_, &roster_, &incarnations_, &peers_, &port_, &engine_}, [this] { service_.EndAll(); }),
      FailoverRequests({&self_, raft_, &state_, &peers_, &damage_, &checkpointer_, &engine_, &lifecycle_.fence,
                        &snapshot_installer_})};
}

void Core::SetLoading(bool is_loading) {
  std::atomic_ref<uint64_t>(self_.node.loading).store(is_loading ? 1 : 0, std::memory_order_release);
}

// ---- the start -------------------------------------------------------------------------------------------

bool Core::Recover(std::string* error) {
  Recovered found;
  if (Recovery recovery(&self_, &state_, &engine_, log_.log()); !recovery.Run(&found, error)) {
    for (const FailureReason reason :
         {recovery.log_failure_reason(), engine_.write_failure_reason(), engine_.read_failure_reason()}) {
      if (self_.failure_reason() == FailureReason::kOther) self_.SetFailureReason(reason);
    }
    return false;
  }
  service_.watches.Begin();
  RefreshSettings();
  MetaTable& meta = found.meta;
  roster_.SetAhead({0, std::move(meta.named_by)});
  if (found.is_waiting) return true;
  lifecycle_.probe.Restore(meta);
  for (const auto& [member, incarnation] : meta.incarnations) incarnations_.Restore(member, incarnation);
  for (Member& member : meta.removed) farewells_.Restore(std::move(member));
  if (!found.damage.empty()) damage_.FoundAtStart(std::move(found.damage), found.is_incomplete);
  if (!meta.disputed.empty() && !state_.is_partial) damage_.RestoreDispute(meta.disputed);
  if (found.index_checkpoint.status == FoundIndexCheckpoint::Status::kLoaded) marks_.PlanScrub();
  checkpointer_.sweep().Begin(found.index_checkpoint.compacted_digest);
  checkpointer_.index().Begin(std::move(found.index_checkpoint));
  checkpointer_.Begin(found.stored, meta.promise);
  checkpointer_.hold().Restore(meta.held, found.stored);
  for (const raft::Entry& entry : found.log.entries) {
    if (entry.index <= found.stored.index) checkpointer_.OnApplied(entry.index, entry.data.size());
  }
  StartRaft(std::move(found.log));
  lifecycle_.fence.Restore(meta.failover.superseded);
  return true;
}

bool Core::Replay(raft::InitialState log, std::string* error) {
  const uint64_t last = log.hard_state.commit;
  log.configuration = state_.members.Configuration();
  service_.watches.Begin();
  // An entry that removes the old member must not stop the replay.
  self_.identity = {self_.random() | 1, self_.random() | 1, self_.random() | 1};
  damage_.EndScrubs();
  StartRaft(std::move(log));
  while (!failed() && raft_->applied_index() < last) {
    if (!service_.applier.ApplyNext()) TakeInbox();
    // The record was readable a moment ago, so the disk is unreliable.
    if (damage_.is_apply_stuck()) {
      self_.Fail(damage_.what() + ". Run the command again, or on a copy of the data on another disk");
    }
  }
  if (failed()) *error = self_.failure();
  return !failed();
}

void Core::StartRaft(raft::InitialState initial) {
  const uint64_t committed = initial.hard_state.commit;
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
  options.cache_bytes = config.memory.raft_cache_bytes;
  options.held_bytes_max = config.memory.held_entries_bytes_max;
  raft_ = std::make_unique<raft::Raft>(options, std::move(initial));
  self_.rare_metrics.SetLogFirst(raft_->first_index());
  self_.rare_metrics.SetLogRetained(0);
  self_.rare_metrics.SetReadReplica(false);
  self_.rare_metrics.SetClusterConflict(false);
  self_.rare_metrics.SetFenced(false);
  self_.rare_metrics.SetAwaitsSpace(false);
  published_.Begin(committed);
  service_.availability.set_confirmed(false);
  UpdateAwaitsAuth(state_, &self_);
  if (state_.is_partial) raft_->SetNeedsSnapshot(true);
  if (state_.members.IsRemoved(member_id())) Leave();
}

// A running cluster has told this node who it is.
void Core::OnNamed() {
  StartRaft({});
  peers_.Update();
  peers_.GreetAll();
}

void Core::OnBootstrapped(raft::InitialState log) {
  StartRaft(std::move(log));
  BeginRaft();
}

void Core::Begin(uint64_t now_ns) {
  self_.now_ns = now_ns;
  service_.BeginTurn(self_.config.steps.apply_keys_per_turn);
  published_.Update();
  self_.host->OnTurnEnd(/*is_last=*/false);
  if (raft_ != nullptr) BeginRaft();
  // The transport accepts TLS connections from this call on, and needs the initial members to check their certificates.
  peers_.Update();
}

void Core::BeginRaft() {
  DrainRaft();  // Applies what is committed, the initial members among it.
  // A standby may have been promoted meanwhile. The election timeout gives it the time to fence this member.
  const bool has_standby =
      std::ranges::any_of(state_.members.members(), [](const auto& item) { return item.second.is_standby; });
  if (raft_->IsVoter() && raft_->configuration().voters.size() == 1 && !has_standby) raft_->Campaign();
}

// ---- the end ---------------------------------------------------------------------------------------------

void Core::BeginShutdown() {
  lifecycle_.safe_stop.AnnounceStop();
  service_.Close();
  HandOver();
}

void Core::Finish() {
  service_.Close();
  inbox_.ReadWaiting(SIZE_MAX, [this](InboxNode* item) { return Take(item); });
  service_.EndAll();
  service_.watches.Flush();
  self_.host->OnTurnEnd(/*is_last=*/true);
  snapshot_sender_.EndAll();
  damage_.EndScrubs();
  self_.background->Close();
  if (!failed() && raft_ != nullptr) MaybeWriteStore(true);
  self_.End();
}

}  // namespace keyway::core
