// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/published_state.h"

#include <algorithm>
#include <atomic>
#include <string>
#include <vector>

#include "kernel/base/executor.h"
#include "kernel/replica/recovery.h"
#include "kernel/service/users/initial_auth.h"

namespace keyway::core {
namespace {

template <typename T>
void Store(T* field, T value) {
  std::atomic_ref<T>(*field).store(value, std::memory_order_relaxed);
}

// Returns whether the member list shows the name and the client URLs that `config` has.
bool IsListedAsConfigured(const Member& listed, const CoreConfig& config) {
  std::vector<std::string> urls = config.advertise_client_urls;
  if (!NormalizeUrls(&urls).ok()) urls.clear();
  return listed.name == config.name && listed.client_urls == urls;
}

}  // namespace

void PublishedState::Begin(uint64_t committed) {
  committed_ = committed;
  const raft::Raft& raft = *parts_.raft;
  has_log_to_replay_ = raft.last_index() > std::max(raft.applied_index(), kBootstrapIndex);
  // A restored member has its data without having applied any entry of an elected leader.
  const Member* const own = parts_.state->members.Find(parts_.self->identity.member_id);
  const bool is_restored =
      own != nullptr && raft.applied_index() > kBootstrapIndex && raft.TermAt(raft.applied_index()) == 1;
  const CoreConfig& config = parts_.self->config;
  const bool started_alone =
      !config.join_existing && config.initial_members.size() == 1 && raft.applied_index() <= kBootstrapIndex;
  is_new_ = !IsPublished() && !is_restored && !started_alone;
  parts_.self->awaits_data = is_new_;
}

// A member publishes itself through the log, so one that has applied that also has all data from before its first start.
bool PublishedState::IsPublished() const {
  const Identity& identity = parts_.self->identity;
  const Member* const own = parts_.state->members.Find(identity.member_id);
  return own != nullptr && own->incarnation == identity.incarnation;
}

// After a crash, the publication may be in the log but not in the store, and no leader may be left to confirm a read.
// A fenced member receives no more data, and must still check its administrator's password.
bool PublishedState::HasAwaitedData() const {
  return parts_.reads->has_confirmed() || !parts_.self->fence.empty() ||
         (has_log_to_replay_ && !parts_.state->is_partial && IsPublished());
}

void PublishedState::Update() {
  const Identity& identity = parts_.self->identity;
  Store(&state_.cluster_id, identity.cluster_id);
  Store(&state_.member_id, identity.member_id);
  parts_.self->PublishRevision(parts_.state->mvcc->revision());
  if (parts_.self->failed()) Store<uint64_t>(&state_.safe_to_stop, 1);
  Store<uint64_t>(&state_.short_of_memory, parts_.self->memory.is_short ? 1 : 0);
  if (parts_.raft == nullptr) return;
  const Upkeep& upkeep = parts_.state->upkeep;
  const bool is_corrupt =
      !parts_.damage->what().empty() || parts_.damage->IsCorrupt() || upkeep.HasAlarm(KW_ALARM_CORRUPT);
  Store<uint64_t>(&state_.corrupt, is_corrupt ? 1 : 0);
  Store<uint64_t>(&state_.no_space, upkeep.HasAlarm(KW_ALARM_NO_SPACE) ? 1 : 0);
  const bool is_before_witnesses = parts_.availability->IsBeforeWitnesses();
  Store<uint64_t>(&state_.closed, is_before_witnesses ? uint32_t{KW_CLOSED_WAITING} : parts_.state->closure.reason());
  UpdateLeader();
  if (parts_.self->awaits_data && HasAwaitedData()) parts_.self->awaits_data = false;
  if (state_.serving == 0 && (!parts_.self->awaits_auth || HasRootUser(*parts_.state))) UpdateServing();
}

// Most clients take a learner's refusal as final, so a member that may be a voter must not appear to be a learner. Raft
// knows only the applied membership, which lacks a new voter or a promotion until the member has caught up.
bool PublishedState::IsLearner() const {
  const raft::Raft& raft = *parts_.raft;
  if (raft.IsVoter() || parts_.self->failed() || parts_.state->members.IsRemoved(raft.id())) return false;
  const bool is_replaying = raft.applied_index() < committed_ && !parts_.state->is_partial && state_.corrupt == 0;
  return !is_replaying && parts_.roster->IsSelfLearner();
}

void PublishedState::UpdateLeader() {
  const raft::Raft& raft = *parts_.raft;
  const uint64_t leader = raft.leader();
  Store(&state_.leader_id, leader);
  Store(&state_.raft_term, raft.term());
  const bool is_read_replica = parts_.self->config.policy.IsReadReplica(parts_.state->members, raft.id());
  if (is_read_replica != (state_.is_read_replica != 0))
    parts_.self->rare_metrics.SetReadReplica(is_read_replica);
  // In this order, a member that changes between voter and read replica never appears to be a plain learner.
  if (is_read_replica) Store<uint64_t>(&state_.is_read_replica, 1);
  std::atomic_ref(state_.is_learner).store(IsLearner() ? 1 : 0, std::memory_order_release);
  if (!is_read_replica) std::atomic_ref(state_.is_read_replica).store(0, std::memory_order_release);
  if (leader != 0) {
    Store<uint64_t>(&state_.leader_lost_ns, 0);
  } else if (state_.leader_lost_ns == 0) {
    // A leader that is cut off steps down up to two election timeouts later, which must not delay "no leader".
    const uint64_t leaderless_ns = parts_.availability->leaderless_ms() * 1'000'000;
    Store(&state_.leader_lost_ns, std::max(parts_.self->now_ns, leaderless_ns + 1) - leaderless_ns);
  }
  const CoreMetrics& metrics = parts_.self->metrics;
  Set(metrics.has_leader, leader != 0);
  Set(metrics.is_leader, raft.role() == raft::Role::kLeader);
  Set(metrics.is_learner, state_.is_learner != 0);
  Set(metrics.proposals_committed, static_cast<int64_t>(raft.commit_index()));
  Set(metrics.proposals_applied, static_cast<int64_t>(raft.applied_index()));
}

void PublishedState::StartServing() {
  Store<uint64_t>(&state_.serving, 1);
  if (!parts_.self->config.policy.is_read_replica || !parts_.raft->IsVoter()) return;
  // A switchover promotes read replicas on purpose.
  if (!parts_.self->config.policy.site.empty()) return;
  Log(parts_.self->logger, KW_LOG_WARN, "read_replica_inactive",
      {{"reason", "[cluster] read_replica has no effect on a voter. Remove the member, and add it as a learner"}});
}

// A node that joined automatically is a learner only briefly. While it is not serving, its clients try another member
// instead of failing. The wait is limited, because the leader may promote late or never. The node then serves as a learner.
bool PublishedState::IsStillJoining() const {
  constexpr uint64_t kElectionsMax = 5;
  const CoreConfig& config = parts_.self->config;
  if (!is_new_ || parts_.self->ticks >= confirmed_tick_ + kElectionsMax * config.election_ticks) return false;
  return config.policy.start.is_auto && !config.policy.is_read_replica && state_.is_read_replica == 0 &&
         !parts_.raft->IsVoter();
}

// Every signal of readiness follows `serving`, so this is the only place that says when a start is complete.
void PublishedState::UpdateServing() {
  const raft::Raft& raft = *parts_.raft;
  if (confirmed_ != 0) {
    if (parts_.self->awaits_auth) return RefuseStartWithoutAuth(parts_.self);
    if (parts_.self->IsBelowFloor(parts_.state->members)) return;
    // As in etcd, the wait for the publication has no limit. Until then, the leader does not count a new member as started.
    const Member* const own = parts_.state->members.Find(raft.id());
    if (!IsPublished() || !IsListedAsConfigured(*own, parts_.self->config)) {
      confirmed_tick_ = parts_.self->ticks;  // The wait for a promotion starts with the publication.
      return;
    }
    // The leader promotes a learner by what it has acknowledged, and a ready one is expected to qualify.
    const bool is_acknowledged = raft.IsVoter() || raft.durable_index() >= confirmed_;
    const bool has_fault = parts_.availability->reason() != KW_IMPAIRED_STARTING;
    if (is_acknowledged && !has_fault && !parts_.upgrade->IsFinalizingNewCluster() && !IsStillJoining())
      StartServing();
    return;
  }
  if (is_asking_ || raft.leader() == 0 || parts_.state->is_partial || raft.applied_index() < committed_)
    return;
  is_asking_ = true;
  parts_.reads->Confirm([this](bool is_confirmed) {
    is_asking_ = false;
    if (is_confirmed) confirmed_ = parts_.raft->applied_index();
    confirmed_tick_ = parts_.self->ticks;
  });
  parts_.inbox->Push(new Command([] {}));  // Another turn, to ask.
}

}  // namespace keyway::core
