// SPDX-License-Identifier: Apache-2.0
//
// Checkpointer: the engine and the log behind apply. Changes go to the engine in the background, in large
// batches, each with the applied point that it reaches. Below that the log is given up, as far as no other
// member needs it.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "kernel/engine/engine.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/store/compacted_sweep.h"
#include "kernel/replica/store/compaction.h"
#include "kernel/replica/store/history_hold.h"
#include "kernel/replica/store/index_checkpoint_writer.h"
#include "kernel/replica/store/space_recovery.h"
#include "kernel/replica/log/kept_entries.h"
#include "kernel/replica/log/log_lane.h"
#include "kernel/replica/log/log_retention.h"
#include "kernel/replica/self.h"
#include "kernel/state/state.h"

namespace keyway::core {

class Checkpointer {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    State* state;
    Engine* engine;
    Compaction* compaction;
    LogLane* log;
  };
  // `on_written`: the engine has more than before.
  Checkpointer(const Parts& parts, std::function<void()> on_written)
      : parts_(parts), on_written_(std::move(on_written)) {}

  // The engine holds this. A log that was damaged lacks what it had `promised`.
  void Begin(const Applied& stored, const std::optional<Promise>& promised) {
    stored_ = stored;
    promised_ = promised;
  }
  // A snapshot comes instead of what was applied, and then it is in the engine.
  void OnInstall();
  void OnInstalled(const Applied& stored) {
    stored_ = stored;
    compacting_since_ns_ = 0;
    parts_.compaction->RaiseCompleteRevision(stored.compact_revision);
  }

  // An entry of this size was applied.
  void OnApplied(uint64_t index, size_t bytes) { kept_.Add(index, bytes); }
  // How far this member is.
  Applied Current() const;
  // Writes what was changed if it is enough, has waited for long, or `is_wanted`. Not while an entry is half
  // applied. A batch of entries that the own log has not flushed yet is written by a later call.
  void MaybeWrite(bool is_wanted);
  // Call it instead while an entry is half applied. If the entry changes very many keys, its records go to the engine
  // ahead of the applied index and leave memory. A start discards such records, and applies the entry again.
  void MaybeWriteAhead();
  // These return whether apply must wait for the engine, before an entry and within one.
  bool IsBacklogged() const {
    return has_written_ahead_ || unstored_bytes() >= parts_.self->config.memory.unstored_bytes_max;
  }
  bool HasTooManyRecords() const;
  // Gives up what the log has below what the engine has, below `needed` and below what others need.
  void MaybeTruncateLog(uint64_t needed);

  // Entries below are not kept for those who need them: they had become more than a snapshot would be.
  uint64_t given_up() const { return std::min(kept_.given_up(), retention_.first_retained()); }
  bool is_retaining_log() const { return retention_.is_active(); }

  const Applied& stored() const { return stored_; }
  // Whether the engine has nothing any more of what the last compaction has removed.
  bool IsCompactionStored() const {
    return stored_.compacted && stored_.compact_revision == parts_.state->mvcc->compact_revision();
  }
  // Returns whether the engine has exactly the state of the applied index, with no compaction left to do.
  bool IsAllStored() const {
    return IsCompactionStored() && stored_.index == parts_.raft->applied_index() &&
           stored_.digest == parts_.state->digest();
  }
  // Returns whether the compaction must no longer yield to requests, because it is old or the quota is near.
  bool IsCompactionOverdue() const;
  // Runs a slice of the index's compaction if it is overdue or the budget allows it. Returns whether more is due.
  bool StepCompaction(bool is_overdue);
  // Applied, and not in the engine yet.
  size_t unstored_bytes() const { return parts_.state->changes.bytes() + writing_bytes_; }

  // The index checkpoint travels in the same batches. The core runs the steps of these two.
  IndexCheckpointWriter& index() { return index_; }
  CompactedSweep& sweep() { return sweep_; }
  HistoryHold& hold() { return hold_; }
  const HistoryHold& hold() const { return hold_; }

  SpaceRecovery& space_recovery() { return space_recovery_; }
  const SpaceRecovery& space_recovery() const { return space_recovery_; }

  // Asks the engine for its size.
  void TakeStats();
  // Without the index checkpoint, which differs between members and does not count against the quota.
  uint64_t live_bytes() const { return live_bytes_; }

 private:
  struct Batch {
    StoreBatch changes;
    Applied applied;  // How far they reach.
    uint64_t keys = 0;
    bool has_deletes = false;
  };
  void BeginCompaction();
  SpaceRecovery::Sizes MeasureSizes() const;
  bool IsDue(bool is_wanted);
  void Seal();
  void Write();
  void OnWritten(const Applied& applied);
  uint64_t FirstNeededByOthers(uint64_t needed) const;

  const Parts parts_;
  const std::function<void()> on_written_;

  Applied stored_;  // The engine has everything up to it, durably.
  std::optional<Promise> promised_;
  IndexCheckpointWriter index_{parts_.self, parts_.state, parts_.compaction};
  CompactedSweep sweep_{{parts_.self->config, parts_.state, parts_.engine, parts_.compaction}};
  HistoryHold hold_{parts_.self, parts_.compaction};
  SpaceRecovery space_recovery_;
  KeptEntries kept_;
  LogRetention retention_{parts_.self, parts_.log};
  std::optional<Batch> sealed_;  // Waits for the log.
  bool is_writing_ = false;
  bool has_written_ahead_ = false;  // Since the last batch was sealed.
  size_t writing_bytes_ = 0;  // Of the batch that is sealed or being written.
  uint64_t unwritten_since_ms_ = 0;
  uint64_t compacting_since_ns_ = 0;
  int64_t begun_compaction_ = 0;  // The revision of the last BeginCompaction().
  uint64_t live_bytes_ = 0;  // Of the engine, as it said last.
};

}  // namespace keyway::core
