// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/store/compaction.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "kernel/base/limits.h"

namespace keyway::core {
namespace {

constexpr size_t kExtraDeletesMin = 1024;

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
  ++index_step_count_;
  AddDeletes(some);
  const bool is_full = left_ >= config_.steps.compact_deletes_max;
  if (left_ == 0 || (!is_at_end && !is_full)) return state_->mvcc->compacting();
  is_deleting_ = true;
  ticket_ = engine_->Now();  // A read of the engine that is under way may still need what is deleted.
  SortNextPart();
  return false;
}

void Compaction::AddDeletes(std::span<const mvcc::Revision> versions) {
  KW_CHECK(!is_deleting_);
  if (versions.empty()) return;
  if (parts_.empty() || parts_.back().size() >= config_.steps.compact_deletes_per_sort) parts_.emplace_back();
  parts_.back().insert(parts_.back().end(), versions.begin(), versions.end());
  left_ += versions.size();
  newest_main_ = std::max(newest_main_, std::ranges::max(versions).main);
}

// One at a time, since others need the lane, too.
void Compaction::SortNextPart() {
  auto part = std::make_shared<Versions>(std::exchange(parts_[sorted_], {}));
  executor_->Run(
      Lane::kScan, [part] { std::sort(part->begin(), part->end()); },
      [this, part, epoch = state_->epoch] {
        if (epoch != state_->epoch) return FreeOnLane(std::move(*part));
        parts_[sorted_] = std::move(*part);
        if (++sorted_ < parts_.size()) SortNextPart();
      });
}

bool Compaction::HasDeletes() const {
  if (sorted_ == 0 || sorted_ < parts_.size() || newest_main_ > delete_limit_ || IsHeld()) return false;
  return !engine_->IsReadBefore(ticket_);
}

// A delete costs a microsecond if its pages are cached, and a disk read otherwise. New writes accumulate while a batch is
// written, so their size tells whether the last batch had too many deletes. Each compaction starts with few.
void Compaction::AdjustExtraDeletes() {
  const size_t most = config_.steps.compact_deletes_per_batch;
  const bool is_store_behind = state_->changes.bytes() > config_.memory.unstored_bytes_max / 8;
  extra_deletes_ = std::clamp(is_store_behind ? extra_deletes_ / 2 : extra_deletes_ * 2,
                              std::min(kExtraDeletesMin, most), most);
}

// A run of neighbours frees whole pages, however long it is; those at its ends have to be written anew.
std::vector<mvcc::Revision> Compaction::TakeOldest() {
  // As many versions and pages again as the batch writes anyway, so that clients who keep the engine busy do not
  // outrun this. But they are taken in one turn and deleted in one call, and one request may write a million records.
  // Writers who stay above that bound are not held up for it: the store grows, as far as the quota lets it.
  const size_t share = std::min(extra_deletes_ + state_->changes.record_count(),
                                kDeleteSharesMax * config_.steps.compact_deletes_per_batch);
  const size_t count_max = std::min(left_, share);
  const size_t runs_max = config_.steps.compact_runs_per_batch + state_->changes.bytes() / 4096;
  std::vector<Versions*> heap;
  for (Versions& part : parts_) {
    if (!part.empty()) heap.push_back(&part);
  }
  const auto is_later = [](const Versions* a, const Versions* b) { return b->front() < a->front(); };
  std::ranges::make_heap(heap, is_later);
  std::vector<mvcc::Revision> batch;
  batch.reserve(count_max);
  for (size_t runs = 1; batch.size() < count_max;) {
    std::ranges::pop_heap(heap, is_later);
    Versions& oldest = *heap.back();
    if (!batch.empty() && !AreNeighbours(batch.back(), oldest.front())) runs += 1;
    if (runs > runs_max) break;
    batch.push_back(oldest.front());
    oldest.pop_front();
    if (oldest.empty()) {
      heap.pop_back();
    } else {
      std::ranges::push_heap(heap, is_later);
    }
  }
  return batch;
}

size_t Compaction::TakeDeletes() {
  KW_CHECK(sorted_ != 0 && sorted_ == parts_.size());
  AdjustExtraDeletes();
  std::vector<mvcc::Revision> batch = TakeOldest();
  const size_t count = batch.size();
  RaiseCompleteRevision(newest_main_ + 1);
  StateDigest digest;
  for (mvcc::Revision revision : batch) digest.Add(revision);
  state_->keys_digest.Remove(digest);
  removed_digest_.Remove(digest);
  state_->changes.DeleteRecords(std::move(batch));
  left_ -= count;
  if (left_ == 0) Clear();
  return count;
}

void Compaction::Clear() {
  for (Versions& part : std::exchange(parts_, {})) FreeOnLane(std::move(part));
  left_ = sorted_ = extra_deletes_ = 0;
  newest_main_ = 0;
  is_deleting_ = false;
}

// A million blocks would take a long turn.
void Compaction::FreeOnLane(Versions versions) {
  if (versions.empty()) return;
  executor_->Run(
      Lane::kScan, [freed = std::make_shared<Versions>(std::move(versions))] { *freed = Versions(); }, [] {});
}

}  // namespace keyway::core
