// SPDX-License-Identifier: Apache-2.0
//
// Tells the ReadChecker which members respond to a leader.
#include <algorithm>
#include <cstddef>
#include <string>
#include <vector>

#include "kernel/raft/quorum.h"
#include "tests/sim/world/cluster.h"

namespace keyway::sim {
namespace {

// Concurrent scans share the leader's turns, and all clients may scan the whole store at once.
constexpr uint64_t kScannedKeysMax = 1000;

}  // namespace

bool Cluster::IsResponsive(size_t slot, size_t leader) const {
  const SimNode& node = *nodes_[slot];
  if (!IsUp(slot) || node.is_paused() || node.core()->failed() || node.core()->raft() == nullptr)
    return false;
  const raft::Raft& raft = *node.core()->raft();
  const raft::Raft& leading = *nodes_[leader]->core()->raft();
  return raft.leader() == leading.id() && raft.term() == leading.term() && raft.IsTermDurable() &&
         raft.confirmed_term() != 0 && network_.IsClear(slot, leader) && network_.IsClear(leader, slot);
}

bool Cluster::HasHealthyDisks(size_t slot) const {
  const SimNode& node = *nodes_[slot];
  const uint64_t hang_ns = std::max({node.disks_hang_until_ns, node.log_hangs_until_ns,
                                     node.reads_hang_until_ns, node.last_hung_call_ends_ns});
  return node.slow_factor == 1 && !slows_all_ && hang_ns <= scheduler_.now_ns();
}

ReadChecker::Conditions Cluster::FindReadConditions(size_t slot) const {
  const core::Core& core = *nodes_[slot]->core();
  const raft::Raft* const raft = core.raft();
  const bool is_ready = raft != nullptr && raft->committed_in_term() && core.state()->serving != 0 &&
                        raft->applied_index() == raft->commit_index();
  if (!is_ready || !HasHealthyDisks(slot) || nodes_[slot]->clock_rate_ppm() != 1'000'000 ||
      network_.faults.stall_ppm != 0) {
    return {};
  }
  const std::vector<raft::NodeId>& voters = raft->configuration().voters;
  size_t responsive = 0;
  size_t storing = 0;
  for (size_t other = 0; other < nodes_.size(); ++other) {
    if (!std::ranges::binary_search(voters, machines_[other].member_id) || !IsResponsive(other, slot))
      continue;
    ++responsive;
    storing += HasHealthyDisks(other) ? 1 : 0;
  }
  const size_t quorum = raft::QuorumSize(voters.size());
  return {.has_quorum = responsive >= quorum,
          .can_resolve_announcements = responsive == voters.size() || storing >= quorum,
          .scan_ns = kScannedKeysMax * nodes_[slot]->timing.turn_max_ns / swarm_.read_keys_per_turn};
}

void Cluster::CheckReads(size_t slot) {
  const std::string violation =
      read_checker_.CheckTurn(slot, *nodes_[slot]->core(), FindReadConditions(slot), scheduler_.now_ns());
  if (!violation.empty()) Fail(violation);
}

}  // namespace keyway::sim
