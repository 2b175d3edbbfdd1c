// SPDX-License-Identifier: Apache-2.0
//
// SlowLeaderPolicy moves the leadership away from a member that is steadily starved of CPU time or store bandwidth, unless
// the others are as slow. Every member measures its slowness, the share of its recent ticks in which it was held up, and
// reports it to the leader.
//
// A load can make whichever member leads slow. So a member that has left for being slow reports kFormerSlowLeader for ten
// minutes, and a leader stays once two voters do. The class does no I/O, and belongs to the core thread.
#pragma once

#include <cstdint>
#include <span>

#include "host/policy/transfer_backoff.h"
#include "kernel/api/view.h"

namespace keyway::core {

class SlowLeaderPolicy {
 public:
  static constexpr uint64_t kFormerSlowLeader = 101;

  struct Voter {
    uint64_t id = 0;
    int32_t priority = 0;
    uint64_t steady_ticks = 0;  // For how long it has kept up with this leader.
    PeerStatus health;
  };

  explicit SlowLeaderPolicy(uint64_t election_ticks)
      : election_ticks_(election_ticks), backoff_(election_ticks) {}

  // Records a tick. `voters` are the other voters if this member leads. Returns the member that should lead now, or 0.
  uint64_t RecordTick(bool was_held_up, std::span<const Voter> voters);
  // Returns what this member reports: a percentage, or kFormerSlowLeader.
  [[nodiscard]] uint64_t slowness() const {
    return ticks_ < left_until_tick_ ? kFormerSlowLeader : percent();
  }
  // Returns whether a voter may receive the leadership for its priority.
  [[nodiscard]] bool IsFitToLead(const PeerStatus& health) const;

 private:
  [[nodiscard]] uint64_t percent() const { return static_cast<uint64_t>(share_ * 100); }

  const uint64_t election_ticks_;
  TransferBackoff backoff_;
  double share_ = 0;
  uint64_t ticks_ = 0, left_until_tick_ = 0;
  uint64_t outpaced_ticks_ = 0;  // For how long there has been a much faster voter.
};

}  // namespace keyway::core
