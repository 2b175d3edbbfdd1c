// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/cluster/leader_priority.h"

#include <algorithm>
#include <tuple>

namespace keyway::core {
namespace {

// These times are in election timeouts.
constexpr uint64_t kFirstHoldElections = 3, kForgetTransfersElections = 600;
constexpr uint64_t kHoldDoublingsMax = 6;

}  // namespace

uint64_t ChooseSuccessor(const raft::Raft& raft, const Membership& members) {
  std::tuple<bool, int32_t, uint64_t, uint64_t> best;
  for (const raft::PeerProgress& peer : raft.progress()) {
    const Member* const member = members.Find(peer.id);
    if (member == nullptr || peer.is_learner || !peer.recently_active || peer.in_snapshot) continue;
    const bool is_current = peer.match_index >= raft.commit_index();
    best = std::max(best, {is_current, is_current ? member->leader_priority : 0, peer.match_index, peer.id});
  }
  return std::get<3>(best);
}

bool TransferBackoff::TryTransfer(uint64_t now_tick, uint64_t steady_ticks) {
  if (now_tick - transfer_tick_ > kForgetTransfersElections * election_ticks_) transfer_count_ = 0;
  const uint64_t hold_ticks = (kFirstHoldElections * election_ticks_)
                              << std::min(transfer_count_, kHoldDoublingsMax);
  // A voter stays steady when a transfer to it fails, so the time since that attempt counts too.
  if (steady_ticks < hold_ticks || now_tick - transfer_tick_ < hold_ticks) return false;
  ++transfer_count_;
  transfer_tick_ = now_tick;
  return true;
}

}  // namespace keyway::core
