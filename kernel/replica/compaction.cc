// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/compaction.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "kernel/base/mutant.h"

namespace keyway::core {
namespace {

// As far as their numbers tell, nothing lies between them in the engine.
bool AreNeighbours(mvcc::Revision first, mvcc::Revision second) {
  return second.sub == 0 ? second.main == first.main + 1
                         : second.main == first.main && second.sub == first.sub + 1;
}

}  // namespace

bool Compaction::Step() {
  if (!state_->mvcc->compacting() || is_deleting_) return false;
  std::vector<mvcc::Revision> some;
  const bool is_at_end = state_->mvcc->CompactStep(config_.steps.compact_keys_per_turn, &some);
  removed_.insert(removed_.end(), some.begin(), some.end());
  left_ += some.size();
  const bool is_full =
      left_ >= config_.steps.compact_deletes_max && !mutant::Is(mutant::kCompactionUnbounded);
  if (left_ == 0 || (!is_at_end && !is_full)) return state_->mvcc->compacting();
  is_deleting_ = true;
  ticket_ = engine_->Now();  // A read of the engine that is under way may still need what is deleted.
  SortOldest();
  return false;
}

// A part at a time, since others need the lane, too.
void Compaction::SortOldest() {
  const size_t count = mutant::Is(mutant::kCompactionUnbounded)
                           ? left_
                           : std::min(left_, config_.steps.compact_deletes_per_sort);
  auto versions = std::make_shared<Versions>(std::exchange(removed_, {}));
  executor_->Run(
      Lane::kScan,
      [versions, count] {
        const auto end = versions->begin() + static_cast<ptrdiff_t>(count);
        std::nth_element(versions->begin(), end, versions->end());
        std::sort(versions->begin(), end);
        if (mutant::Is(mutant::kDeletesOutOfOrder)) std::reverse(versions->begin(), end);
      },
      [this, versions, count, epoch = state_->epoch] {
        if (epoch != state_->epoch) return FreeOnLane(std::move(*versions));
        removed_ = std::move(*versions);
        sorted_ = count;
      });
}

bool Compaction::HasDeletes() const {
  if (sorted_ == 0) return false;
  return !engine_->IsReadBefore(ticket_) || mutant::Is(mutant::kCompactionUnderRead);
}

// A run of neighbours frees whole pages, however long it is; those at its ends have to be written anew.
size_t Compaction::CountNextBatch() const {
  if (mutant::Is(mutant::kCompactionUnbounded)) return sorted_;
  const size_t count_max = std::min(sorted_, config_.steps.compact_deletes_per_batch);
  // As many pages again as the batch writes anyway, so that clients who keep the engine busy do not outrun this.
  const size_t runs_max = config_.steps.compact_runs_per_batch + state_->changes.bytes() / 4096;
  size_t count = 1;
  for (size_t runs = 1; count < count_max; ++count) {
    if (!AreNeighbours(removed_[count - 1], removed_[count])) runs += 1;
    if (runs > runs_max) break;
  }
  return count;
}

size_t Compaction::TakeDeletes() {
  KW_CHECK(sorted_ != 0);
  const size_t count = CountNextBatch();
  const auto end = removed_.begin() + static_cast<ptrdiff_t>(count);
  std::vector<mvcc::Revision> batch(removed_.begin(), end);
  removed_.erase(removed_.begin(), end);
  StateDigest digest;
  for (mvcc::Revision revision : batch) digest.Add(revision);
  state_->keys_digest.Remove(digest);
  removed_digest_.Remove(digest);
  state_->changes.DeleteRecords(std::move(batch));
  left_ -= count;
  sorted_ -= count;
  if (left_ == 0) {
    Clear();
  } else if (sorted_ == 0) {
    SortOldest();
  }
  return count;
}

void Compaction::Clear() {
  FreeOnLane(std::exchange(removed_, {}));
  left_ = sorted_ = 0;
  is_deleting_ = false;
}

// A million blocks would take a long turn.
void Compaction::FreeOnLane(Versions versions) {
  if (versions.empty()) return;
  executor_->Run(
      Lane::kScan, [freed = std::make_shared<Versions>(std::move(versions))] { *freed = Versions(); }, [] {});
}

}  // namespace keyway::core
