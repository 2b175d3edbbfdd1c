// SPDX-License-Identifier: Apache-2.0
//
// AppendPacer: group commit across the cluster. Each round of replication costs every member a message, an fsync and
// several wake-ups, however small the round is. While a round is uncommitted, the leader therefore collects new entries
// for the next one, which also carries the commit index. A write to an idle cluster never waits.
#pragma once

#include <cstdint>

#include "kernel/raft/raft.h"

namespace keyway::core {

// All [core].
class AppendPacer {
 public:
  // The next round starts after this time at the latest, so that distant members still get a pipeline.
  static constexpr uint64_t kDelayNsMax = 2'000'000;

  // Returns whether the output of `raft` is to be taken now.
  bool IsDue(const raft::Raft& raft, uint64_t now_ns) const;
  // Call it whenever the output is taken.
  void RecordOutput(const raft::Raft& raft, uint64_t now_ns);
  // The time at which waiting output is due.
  uint64_t due_ns() const { return due_ns_; }

 private:
  uint64_t sent_index_ = 0;  // The last entry of the latest round.
  uint64_t due_ns_ = 0;
};

}  // namespace keyway::core
