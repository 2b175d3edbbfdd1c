// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/append_pacer.h"

#include <cstddef>
#include <utility>

namespace keyway::core {
namespace {

// With this many bytes unapplied, rounds are large anyway, and throughput depends on their overlap.
constexpr size_t kPacedBytesMax = 128 << 10;

}  // namespace

bool AppendPacer::IsDue(const raft::Raft& raft, uint64_t now_ns) const {
  if (!raft.HasOutput()) return false;
  const bool is_round_open = now_ns < due_ns_ && raft.commit_index() < sent_index_;
  return !is_round_open || raft.role() != raft::Role::kLeader || raft.configuration().voters.size() == 1 ||
         raft.held_bytes() >= kPacedBytesMax || raft.HasUrgentOutput();
}

void AppendPacer::RecordOutput(const raft::Raft& raft, uint64_t now_ns) {
  if (std::exchange(sent_index_, raft.last_index()) != raft.last_index()) due_ns_ = now_ns + kDelayNsMax;
}

}  // namespace keyway::core
