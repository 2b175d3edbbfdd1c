// SPDX-License-Identifier: Apache-2.0
//
// Keeps the index checkpoint (index_checkpoint_format.h) close to the index. [core]
//
// The writer visits the segments in a cycle. It rewrites a segment if its range has changed, and in any case advances
// the segment's revision. Writes set the pace: a segment is due once `index_checkpoint_after` records have been written
// since its last visit, and each written record pays for encoding a fixed number of versions. An idle store therefore
// writes nothing, and the tail that a start replays stays near that setting, or a twelfth of the index if writes are
// spread over all of it. The writer ignores the pace for the first checkpoint, and while a compaction waits for it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>

#include "kernel/mvcc/index_segment.h"
#include "kernel/replica/self.h"
#include "kernel/replica/store/compaction.h"
#include "kernel/replica/store/index_checkpoint_format.h"
#include "kernel/replica/store/index_checkpoint_reader.h"
#include "kernel/state/state.h"

namespace keyway::core {

class IndexCheckpointWriter {
 public:
  // The dependencies are not owned, and must outlive this object.
  IndexCheckpointWriter(Self* self, State* state, Compaction* compaction)
      : self_(self), state_(state), compaction_(compaction) {}

  // Continues the checkpoint that the start has loaded, or plans to delete one that it has not.
  void Begin(FoundIndexCheckpoint found);
  // Abandons the checkpoint, because the state is being replaced.
  void Reset();
  // Abandons the checkpoint and marks it as incomplete, because the state is damaged. The next start then reads and
  // verifies all records.
  void Invalidate();

  // Adds a bounded number of segments to State::changes. Returns whether there is more to do at once. The background
  // budget paces the work, unless a compaction that waits for it is overdue.
  bool Step(bool is_compaction_overdue = false);
  // Adds the manifest to the batch that holds all of State::changes so far and reaches `applied`.
  void Seal(const Applied& applied, StoreBatch* batch);

  // Returns whether the writer waits for State::changes to be written.
  bool wants_store() const;
  // While this is true the index must not be compacted. Otherwise the segments could keep a put and lose its delete.
  bool is_within_key() const { return position_.is_within_key(); }
  // Returns the size of the checkpoint's values in the engine.
  uint64_t bytes() const { return bytes_; }

 private:
  // The state of the store at a visit.
  struct Visit {
    int64_t revision =
        0;  // 0 for the placeholder that stands for the unwritten part of the first checkpoint.
    mvcc::WriteTotals written;
    uint64_t index_changes = 0;
  };
  struct Segment {
    SegmentHeader header;
    Visit visit;
    bool is_placeholder() const { return visit.revision == 0; }
  };

  bool IsEnabled() const;
  bool IsComplete() const { return !segments_.empty() && !segments_.front().is_placeholder(); }
  bool IsUrgent() const;
  bool IsDue();
  bool IsAdmitted(bool is_compaction_overdue);
  size_t VisitNext();
  size_t Rewrite(const Visit& visit);
  void DropFirst();
  void Append(Segment segment);
  void PublishBase();
  void CheckInvariants() const;

  Self* const self_;
  State* const state_;
  Compaction* const compaction_;

  std::deque<Segment> segments_;   // In the order of their next visits, and so of their revisions.
  mvcc::SegmentEnd position_;      // The first of them starts behind this.
  uint64_t compaction_steps_ = 0;  // Compaction::index_step_count() at the last visit.
  uint64_t next_id_ = 1;
  uint64_t segments_digest_ = 0, bytes_ = 0;
  int64_t credit_ = 0;  // The number of versions that may be encoded.
  uint64_t credited_weight_ = 0;
  size_t unsealed_bytes_ = 0;
  bool has_used_table_ = false, must_clear_table_ = false;
};

}  // namespace keyway::core
