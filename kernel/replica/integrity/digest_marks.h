// SPDX-License-Identifier: Apache-2.0
//
// DigestMarks: the members compare their states. It is the widest of three nets:
//
//   read     a record that comes from the engine must have the checksum that the index has for it
//            (kernel/engine/records.h); whoever reads a changed one stops the node instead of answering
//   scrub    the engine's tables, read in full, must add up to the digest that their last batch brought
//            (damage.h; also at each start, and at the end of a snapshot)
//   compare  the leader proposes a mark; at its index every member takes its digest and reports it. Where
//            they differ, the leader proposes as verdict what a majority of the voters has, and a member
//            that has something else, the leader among them, fences itself for good
//
// A compaction removes old records in the background, so a digest is final only when none is under way.
// What it removes does not depend on what is written meanwhile: the digest at the mark is that taken there
// less what the compaction, applied before the mark, has removed since. A second one voids the mark.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "kernel/raft/raft.h"
#include "kernel/replica/store/compaction.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/integrity/scrub_turns.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/self.h"
#include "kernel/state/proposal.h"
#include "kernel/state/state.h"

namespace keyway::core {

class DigestMarks {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    const Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    State* state;
    const Compaction* compaction;
    Damage* damage;
    const PeerPort* port;
  };
  // `propose`: a command of the leader itself, in an entry of its own.
  DigestMarks(const Parts& parts, std::function<void(const std::string& command)> propose)
      : parts_(parts), propose_(std::move(propose)) {}

  // Starts a routine scrub when it is this member's turn. Leader: proposes the next mark when it is due.
  void Tick();
  // Requests a scrub, because the start has not read the records.
  void PlanScrub() { turns_.Request(ScrubTurns::kAtStart, parts_.self->ticks); }
  // This member leads from now on. A start or a failover is no time for a full read of the store.
  void OnElected() { proposed_ms_ = parts_.self->now_ms(); }

  // ---- applied ----
  void ApplyMark(uint64_t index);
  void ApplyVerdict(const DigestVerdict& verdict);
  // Reports the marks whose compaction is done.
  void Finish();
  // A snapshot comes instead of what was applied.
  void Clear() { marks_.clear(); }

  void OnReport(uint64_t from, Reader* reader);

 private:
  struct Mark {
    uint64_t index = 0;
    uint64_t digest = 0;                   // At the mark, with what a compaction had still to remove then.
    int64_t compact_revision = 0;          // At the mark: a compaction that comes later voids it.
    uint64_t removed = 0;                  // Of Compaction::removed_digest(), at the mark.
    bool is_final = false;                 // `digest` is what every member must have at the mark.
    std::optional<DigestVerdict> verdict;  // Came before that.
  };
  struct Round {  // Of the leader: the reports of its last mark.
    uint64_t mark = 0;
    std::map<uint64_t, uint64_t> digests;  // By member.
    bool is_judged = false;
  };
  void TickScrub();
  void Report(const Mark& mark);
  void Count(uint64_t from, uint64_t mark, uint64_t digest);
  void Judge(const Mark& mark, const DigestVerdict& verdict);

  const Parts parts_;
  const std::function<void(const std::string& command)> propose_;
  std::deque<Mark> marks_;  // The last ones.
  Round round_;
  uint64_t proposed_ms_ = 0;
  ScrubTurns turns_{parts_.self->config.election_ticks};
  uint64_t sent_ticket_ = ScrubTurns::kNone;
};

}  // namespace keyway::core
