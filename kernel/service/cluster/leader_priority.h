// SPDX-License-Identifier: Apache-2.0
//
// Leader priority. Elections ignore it, because only the member with the newest log may be able to lead. Instead, a
// leader transfers leadership to a voter with a higher priority once that voter has kept up for a while.
#pragma once

#include <cstdint>

#include "kernel/member/membership.h"
#include "kernel/raft/raft.h"

namespace keyway::core {

// Returns the reachable voter that should lead when this leader steps down, or 0. Voters that have all committed entries
// come first, by priority. Otherwise the longest log wins.
uint64_t ChooseSuccessor(const raft::Raft& raft, const Membership& members);

// Decides how long a preferred voter must keep up before it receives the leadership. The time doubles with each recent
// transfer, so a preferred member that keeps failing interrupts writes less and less often. It belongs to the core thread.
class TransferBackoff {
 public:
  explicit TransferBackoff(uint64_t election_ticks) : election_ticks_(election_ticks) {}

  // Returns whether to transfer now to a voter that has kept up for `steady_ticks`, and counts that transfer.
  bool TryTransfer(uint64_t now_tick, uint64_t steady_ticks);

 private:
  const uint64_t election_ticks_;
  uint64_t transfer_count_ = 0, transfer_tick_ = 0;
};

}  // namespace keyway::core
