// SPDX-License-Identifier: Apache-2.0
//
// The words of Raft: entries, hard state, configuration, messages (Raft paper, figures 2 and 13;
// dissertation, chapters 3, 4, 6 and 9.6 for PreVote).
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <vector>

#include "kernel/base/bytes.h"

namespace keyway::raft {

using NodeId = uint64_t;  // 0: none.

// Each failover to a standby site begins an epoch, which is the upper half of all its terms. The upper 16 bits of an
// epoch count the failovers, and the lower 16 bits tell sites apart. See docs/adr/0038.
constexpr uint64_t EpochOf(uint64_t term) { return term >> 48 == 0 ? 0 : term >> 32; }
constexpr uint64_t FirstTermOf(uint64_t epoch) { return epoch << 32; }
constexpr uint64_t NextEpoch(uint64_t epoch, uint16_t site_hash) { return ((epoch >> 16) + 1) << 16 | site_hash; }

enum class EntryKind : uint32_t { kNormal = 0, kConfiguration = 1 };

struct Entry {
  uint64_t index = 0;
  uint64_t term = 0;
  EntryKind kind = EntryKind::kNormal;
  uint32_t crc32c = 0;  // Of data.
  SharedBytes data;     // Without a value: the empty entry of a new leader.
};

struct HardState {
  uint64_t term = 0;
  NodeId vote = 0;
  uint64_t commit = 0;
  friend bool operator==(const HardState&, const HardState&) = default;
};

// The entries from `first` up to the next run have this term.
struct TermRun {
  uint64_t first;
  uint64_t term;
};

// Voters and learners, sorted, disjoint.
struct Configuration {
  std::vector<NodeId> voters;
  std::vector<NodeId> learners;
  bool IsSorted() const {
    return std::is_sorted(voters.begin(), voters.end()) && std::is_sorted(learners.begin(), learners.end());
  }
  friend bool operator==(const Configuration&, const Configuration&) = default;
};

enum class MessageKind : uint8_t {
  kPreVote = 1,
  kPreVoteResponse = 2,
  kVote = 3,
  kVoteResponse = 4,
  kAppend = 5,
  kAppendResponse = 6,
  kHeartbeat = 7,
  kHeartbeatResponse = 8,
  kReadIndex = 9,
  kReadIndexResponse = 10,
  kTimeoutNow = 11,
  kAnnouncement = 12,  // The leader has its log on disk up to `index`. It needs cluster version 7.
  kLast = kAnnouncement,
};

// Message::context of an Append that is only sent for its commit index. The leader would learn nothing from an
// acknowledgement, and a put that comes alone would cost eight messages among three members instead of six.
inline constexpr uint64_t kCommitOnly = 1;

struct Message {
  MessageKind kind = MessageKind::kHeartbeat;
  NodeId from = 0;
  NodeId to = 0;
  uint64_t term = 0;
  uint64_t index = 0;  // Vote: last log index. Append: prev_log_index. AppendResponse: the last index
                       // that matches now, or (reject) the prev_log_index that did not.
                       // ReadIndexResponse: the read index. Heartbeat: up to where removals are
                       // settled.
  uint64_t log_term =
      0;  // Term of `index`; AppendResponse with reject: term of hint; Heartbeat, VoteResponse and
          // PreVoteResponse: term of `commit`.
  uint64_t commit = 0;  // Append, Heartbeat: leader's commit index (Heartbeat: bounded by the match).
                        // VoteResponse and PreVoteResponse: what the sender knows to be committed.
                        // HeartbeatResponse: the sender's durable index plus one, or 0 if it is unknown.
                        // AppendResponse: Raft ignores it, and Availability::AddHealth() sets it.
  uint64_t hint = 0;    // AppendResponse with reject: where the leader should probe next. Heartbeat: what
      // is durable of the leader's own log. Append: the leader's Raft::needed_index(), which
  // releases before 0.3 send as 0 and ignore. ReadIndex: the sender's Raft::confirmed_term().
  uint64_t context = 0;  // Heartbeat and response: read round. ReadIndex and response: caller's number.
                         // Append: kCommitOnly or 0.
  bool reject = false;
  bool needs_snapshot = false;  // AppendResponse: the state machine of the sender is incomplete.
  bool lost_log = false;        // AppendResponse with reject: less is left than was acknowledged before.
  bool is_full = false;         // AppendResponse, HeartbeatResponse: no more entries before some are applied.
  bool forced = false;          // Vote: leadership transfer, do not refuse because of a live leader.
  bool is_commit_durable = false;  // Append: the leader's own log is durable up to `commit`.
  std::vector<Entry> entries;      // Append.
};

}  // namespace keyway::raft
