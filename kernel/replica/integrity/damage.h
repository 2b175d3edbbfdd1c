// SPDX-License-Identifier: Apache-2.0
//
// Damage: whether this member's state is what was written, and what becomes of a member whose is not. In a
// larger cluster it ends, so that the good copies of the majority win (ADR 6). That is a last resort: where
// no majority is sound without it, as with a single node, it stays, and
//   - answers reads of what is intact. A read of a damaged record fails, and where records are gone of which
//     nothing is known any more, so does every linearizable one: it could lack the newest version of a key;
//   - refuses writes as etcd does with the alarm CORRUPT, and says why in /readyz, Status.errors and the log.
// `keywayctl member recover` ends that state (alone.h). ADR 13.
//
// Members tell each other with the hello. Each one judges for itself.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/membership/roster.h"
#include "kernel/replica/integrity/scrub.h"
#include "kernel/replica/self.h"

namespace keyway::core {

class Damage {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    Roster* roster;
    Peers* peers;
    Engine* engine;
    Executor* executor;
  };
  // `on_readable`: what apply could not read for now may be there after all.
  Damage(const Parts& parts, std::function<void()> on_readable)
      : parts_(parts), on_readable_(std::move(on_readable)) {}

  // Why the state is not to be trusted; empty: it is.
  const std::string& what() const { return what_; }
  // Whether something may be missing of which nothing is known. Nothing is built upon such a state, and no
  // answer to a linearizable read can be known.
  bool is_incomplete() const { return is_incomplete_; }
  bool is_apply_stuck() const { return is_apply_stuck_; }
  // Whether too few voters are sound to decide anything. Nothing is written then: it could not be kept.
  bool IsCorrupt() const;
  bool HasDamagedPeer() const { return !parts_.peers->damaged().empty(); }
  // Those whose state is damaged and who do not end for it: this one and, if IsCorrupt(), others.
  std::vector<uint64_t> Members() const;

  // ---- what was found ----
  void Found(std::string what);
  // At the start. `is_incomplete`: more is lost than records of which the index knows.
  void FoundAtStart(std::string what, bool is_incomplete);
  // The members' states differ, and no majority has the same one. Also of an earlier life.
  void Dispute(std::string what);
  void RestoreDispute(const std::string& what);
  // The engine could not be read: damage, or what a restart may end.
  void OnReadError(int32_t code, const std::string& error);
  // Apply needs this record, and stands still.
  void OnMissing(int64_t revision);
  // A snapshot has replaced the state. The next scrub will tell whether the new one is sound.
  void OnInstalled() {
    is_incomplete_ = is_apply_stuck_ = false;
    parts_.engine->journal().Clear();
  }

  // Stops this member, and keeps it from starting again: what it holds is not to be trusted.
  void Fence(const std::string& reason, const char* what_to_do = "");
  // The leader counts on what this member has not: it was set back to an earlier moment while it ran.
  void FenceLost(uint64_t leader);
  // The leader lacks an entry that this member has committed, because another member was rolled back.
  void FenceConflict(uint64_t leader);

  // ---- scrub ----
  // The engine's tables, read in full, must add up to the digest that their last batch brought.
  // A scrub that follows a suspicion is urgent. A routine one yields to requests: DigestMarks starts those.
  void StartScrub(bool is_urgent = true);
  // Returns false while a scrub runs, and during the rest that follows it.
  bool MayStartScrub() const;
  bool is_scrubbing() const { return scrub_.reader != nullptr; }
  // Returns whether the running scrub has read nothing for two minutes.
  bool is_scrub_stalled() const { return scrub_.is_stalled; }
  // The one under way ends without a verdict, and there is no other.
  void EndScrubs() { are_scrubs_over_ = true; }

  // Ends this member as soon as a majority of sound ones is there without it. Until then it reads everything
  // again.
  void Tick();

 private:
  struct ScrubRun {
    std::shared_ptr<Scrubber> reader;
    BackgroundPass pass;
    uint64_t working_ns = 0;
    bool follows_damage = false;  // Only such a scrub can show that the damage has passed.
    uint64_t progress = 0;        // Of the reader, at the last tick.
    uint64_t idle_ticks = 0;
    bool is_stalled = false;
  };

  void BeginScrubPass(bool is_urgent);
  void WatchScrubProgress();
  void SetScrubStalled(bool is_stalled);
  void ReadScrubSlice();
  void OnScrubSlice(uint64_t started_ns);
  void OnScrubbed(const Scrubbed& found);
  void OnSound();
  void TellMembers();

  const Parts parts_;
  const std::function<void()> on_readable_;
  std::string what_, disputed_;
  bool is_incomplete_ = false, is_apply_stuck_ = false;
  uint64_t found_tick_ = 0, fences_from_tick_ = 0;
  ScrubRun scrub_;
  std::atomic<bool> are_scrubs_over_ = false;  // Read by [sweep].
  uint64_t scrub_not_before_ms_ = 0;
};

}  // namespace keyway::core
