// SPDX-License-Identifier: Apache-2.0
//
// What a node knows of whoever speaks under a member's id: which of its processes have said hello, and what it
// has told that it had on disk. Kept in memory only; docs/adr/0011 says what that leaves open.
//
// A member that comes back with an older copy of its data directory does not know what it has forgotten, but
// others do: its votes and acknowledgements. On a sound disk the term never falls. The log may get shorter, by
// entries that were not committed, but not within a term below what was acknowledged to its leader. So (term,
// index) never falls if `index` is what counts in that term only.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <vector>

#include "kernel/raft/types.h"
#include "kernel/replica/peers/peer_wire.h"

namespace keyway::core {

class Acquaintance {
 public:
  // Whether it has heard this start of our process. Until then it is told again.
  bool knows_us = false;
  // Hellos to it since they were last counted: an id that somebody abuses is not answered without end.
  uint32_t hellos_sent = 0;
  // Since when there is a connection to it; 0: there is none.
  uint64_t connected_ms = 0;
  // From its last hello, and whether the connection has been up since.
  VersionReport versions;
  bool are_versions_current = false;
  std::optional<bool> refuses_clear_members;  // From its last hello, if there was one.

  // Whether the process has said hello. Those before it may have frames under way still, and were right.
  bool IsGreeted(uint64_t start) const {
    return std::find(starts_.begin(), starts_.end(), start) != starts_.end();
  }
  void Greet(uint64_t start, const LogPosition& found) {
    if (starts_.size() == kStartsMax) starts_.erase(starts_.begin());
    starts_.push_back(start);
    Raise({found.term, 0});  // Entries behind what was acknowledged may be replaced within the term.
  }
  // Of the last process that was greeted; 0: none was.
  uint64_t start() const { return starts_.empty() ? 0 : starts_.back(); }

  // It has sent this message: see Raft::SendDurable() for what is on disk by then.
  void Note(const raft::Message& message) {
    switch (message.kind) {
      case raft::MessageKind::kPreVote:
        return;
      case raft::MessageKind::kPreVoteResponse:
        if (message.reject) Raise({message.term, 0});
        return;
      case raft::MessageKind::kAppendResponse:
        return Raise({message.term, message.reject ? 0 : message.index});
      case raft::MessageKind::kHeartbeat:  // What the leader has of its own term's log.
        return Raise({message.term, message.hint});
      // After these two, the receiver may acknowledge a write of which the leader has the only other copy.
      case raft::MessageKind::kAnnouncement:
        return Raise({message.term, message.index});
      case raft::MessageKind::kAppend:
        return Raise({message.term, message.is_commit_durable ? message.commit : 0});
      default:
        return Raise({message.term, 0});
    }
  }
  const LogPosition& told() const { return told_; }
  // Whether a log that holds this lacks what the member had.
  bool HasLost(const LogPosition& found) const {
    return found.term < told_.term || (found.term == told_.term && found.index < told_.index);
  }

 private:
  static constexpr size_t kStartsMax = 16;

  void Raise(const LogPosition& position) {
    if (position.term > told_.term) {
      told_ = position;
    } else if (position.term == told_.term) {
      told_.index = std::max(told_.index, position.index);
    }
  }

  std::vector<uint64_t> starts_;
  LogPosition told_;
};

}  // namespace keyway::core
