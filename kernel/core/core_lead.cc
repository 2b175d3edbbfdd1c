// SPDX-License-Identifier: Apache-2.0
//
// What follows when another member leads, and when this one hands leadership over.
#include <algorithm>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/core/core.h"
#include "kernel/raft/quorum.h"
#include "kernel/service/cluster/leader_priority.h"

namespace keyway::core {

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
  if (lead.leader == 0) return;
  service_.proposals.Retry();
  service_.own_proposals.PublishSelf();
}

// A running member has a turn in every tick. No client could renew a lease during a longer gap, whether the process was
// stopped, starved or busy. The gap still counts as one tick, so that leases end even if every turn is late.
void Core::ExtendLeasesAfterPause(uint64_t gap_ns) {
  const uint64_t gap_ms = gap_ns / 1'000'000, tick_ms = self_.config.tick_ms;
  if (gap_ms <= tick_ms * self_.config.election_ticks || lead_.role != raft::Role::kLeader) return;
  state_.leases->SkipPause(static_cast<int64_t>(gap_ms - tick_ms));
  Log(self_.logger, KW_LOG_WARN, "leader_paused", {{"paused_ms", gap_ms}});
}

void Core::LeaveIfDiskStalls() {
  DiskStall::Look look;
  look.is_leader = raft_->role() == raft::Role::kLeader;
  look.durable = raft_->durable_index();
  look.last = raft_->last_index();
  look.stored = checkpointer_.stored().index;
  look.waits_for_store = checkpointer_.unstored_bytes() >= self_.config.memory.unstored_bytes_max;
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

void Core::HandOver() {
  if (raft_ == nullptr || raft_->role() != raft::Role::kLeader) return;
  raft_->TransferLeadership(ChooseSuccessor(*raft_, state_.members, &service_.availability));
}

}  // namespace keyway::core
