// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/record_cache.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/base/reserve.h"

namespace keyway::mvcc {
namespace {

// The next write of a key is overdue after so many periods. The margin allows for changes of the write rate.
constexpr int64_t kPeriodsKept = 4;
// A period is too long to wait for if records of this size, one for each revision, would fill the cache so often.
constexpr size_t kFillsPerPeriodMax = 4;
constexpr uint32_t kPeriodMax = (1u << 25) - 1;  // It fits Slot::period.
constexpr size_t kEvictionsMax = 8192;  // In one periodic call.

}  // namespace

uint32_t RecordCache::InsertWritten(const Item& item, Revision revision, SharedBytes record,
                                    bool needs_previous) {
  const bool was_cached = Holds(item);
  const bool was_awaited = was_cached && IsAwaited(slots_[item.cache_slot()], revision.main);
  if (was_cached) FreeSlot(item.cache_slot());
  const size_t cost = CostOf(record);
  uint64_t period = needs_previous && item.is_live() ? revision.main - item.revision().main : 0;
  if (period > std::min<uint64_t>(bytes_max_ / cost * kFillsPerPeriodMax, kPeriodMax)) period = 0;
  // Other writes leave an eighth of the budget to the keys that may be periodic.
  const size_t budget = bytes_max_ / kWrittenShares;
  if (!was_awaited && written_bytes_ >= (period != 0 ? budget : budget - (budget / 8))) return 0;
  if (!MakeRoom(cost, revision.main, /*is_read=*/false)) return 0;
  if (!was_awaited) written_bytes_ += cost;
  const uint32_t index = FillSlot(revision, std::move(record));
  slots_[index].period = period & kPeriodMax;
  slots_[index].is_used = was_cached;
  return index;
}

uint32_t RecordCache::InsertRead(const Item& item, SharedBytes record, int64_t now) {
  if (Holds(item)) return item.cache_slot();
  if (!MakeRoom(CostOf(record), now, /*is_read=*/true)) return 0;
  const uint32_t index = FillSlot(item.revision(), std::move(record));
  slots_[index].sweeps_left = kSweepsOfRead;
  return index;
}

// Returns whether a record of `cost` fits now.
bool RecordCache::MakeRoom(size_t cost, int64_t now, bool is_read) {
  if (cost > bytes_max_) return false;
  while (!Fits(cost)) {
    if (!EvictOne(now, is_read)) return false;
  }
  return true;
}

uint32_t RecordCache::FillSlot(Revision revision, SharedBytes record) {
  KW_CHECK(record.has_value());
  if (first_free_ == kNoSlot) {
    ReserveIfMany(&slots_, [this] { return std::min(bytes_max_ / kOverheadBytes, kSlotsMax); });
    first_free_ = static_cast<uint32_t>(slots_.size());
    slots_.emplace_back().sub = kNoSlot;
  }
  // After an eviction this slot is right behind the hand, which therefore reaches it last.
  const uint32_t index = std::exchange(first_free_, slots_[first_free_].sub);
  bytes_ += CostOf(record);
  slots_[index] = {std::move(record), revision.main, static_cast<uint32_t>(revision.sub)};
  ++count_;
  return index;
}

void RecordCache::Remove(const Item& item) {
  if (Holds(item)) FreeSlot(item.cache_slot());
}

void RecordCache::LowerLimit() {
  const size_t wanted_bytes = configured_bytes_max_ / 8;
  for (size_t evicted = 0; bytes_ > wanted_bytes && evicted < kEvictionsMax; ++evicted) {
    EvictOne(/*now=*/INT64_MAX, /*is_read=*/true);
  }
  // A limit below the current size would make the next insertion evict all the rest at once.
  bytes_max_ = std::max(wanted_bytes, bytes_);
}

bool RecordCache::IsAwaited(const Slot& slot, int64_t now) {
  return slot.period != 0 && now - slot.main <= kPeriodsKept * slot.period;
}

void RecordCache::Age(uint64_t elapsed_ms, int64_t now) {
  written_bytes_ -= std::min<size_t>(written_bytes_, bytes_max_ / kWrittenShares * elapsed_ms / kSweepMs);
  if (count_ == 0) return;
  sweep_ms_ = std::min(sweep_ms_ + elapsed_ms, kSweepMs);
  const size_t end = slots_.size() * sweep_ms_ / kSweepMs;
  for (size_t evicted = 0; swept_slots_ < end && evicted < kEvictionsMax; ++swept_slots_) {
    Slot& slot = slots_[swept_slots_];
    if (!slot.record.has_value()) continue;
    if (slot.sweeps_left != 0) {
      --slot.sweeps_left;
    } else if (!IsAwaited(slot, now)) {
      FreeSlot(swept_slots_);
      ++evicted;
    }
  }
  if (swept_slots_ == slots_.size()) sweep_ms_ = swept_slots_ = 0;
}

void RecordCache::FreeSlot(uint32_t index) {
  bytes_ -= CostOf(slots_[index].record);
  --count_;
  slots_[index] = Slot();
  slots_[index].sub = std::exchange(first_free_, index);
}

// If the next kPassedMax records are all in use, one is evicted nevertheless. Only a read displaces a periodic key, and
// other callers get false. So of a cycle that is larger than the cache, a fixed part stays and has hits.
bool RecordCache::EvictOne(int64_t now, bool is_read) {
  KW_CHECK(count_ != 0);
  constexpr size_t kLookAhead = 4;
  for (size_t passed = 0;;) {
    if (hand_ >= slots_.size()) hand_ = 0;
    Slot& slot = slots_[hand_++];
    if (!slot.record.has_value()) continue;
    const bool is_awaited = IsAwaited(slot, now);
    if (is_awaited || slot.is_used) {
      slot.is_used = false;
      if (passed++ < kPassedMax) continue;
      if (is_awaited && !is_read) return false;
    }
    if (hand_ + kLookAhead < slots_.size() && slots_[hand_ + kLookAhead].record.has_value()) {
      __builtin_prefetch(slots_[hand_ + kLookAhead].record.data() - 8, 1);
    }
    FreeSlot(hand_ - 1);
    return true;
  }
}

}  // namespace keyway::mvcc
