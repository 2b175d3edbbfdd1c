// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/record_cache.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/base/reserve.h"

namespace keyway::mvcc {

uint32_t RecordCache::Insert(const Item& item, Revision revision, SharedBytes record, bool used) {
  KW_CHECK(record.has_value());
  Remove(item);
  const size_t cost = record.size() + kOverheadBytes;
  if (cost > bytes_max_) return 0;
  while (bytes_ + cost > bytes_max_ || count_ == kSlotsMax) EvictOne();
  if (first_free_ == kNoSlot) {
    ReserveIfMany(&slots_, [this] { return std::min(bytes_max_ / kOverheadBytes, kSlotsMax); });
    first_free_ = static_cast<uint32_t>(slots_.size());
    slots_.emplace_back().sub = kNoSlot;
  }
  // After an eviction this slot is right behind the hand, which therefore reaches it last.
  const uint32_t index = std::exchange(first_free_, slots_[first_free_].sub);
  slots_[index] = {std::move(record), revision.main, static_cast<uint32_t>(revision.sub), used};
  bytes_ += cost;
  ++count_;
  return index;
}

void RecordCache::Remove(const Item& item) {
  if (Holds(item)) FreeSlot(item.cache_slot());
}

void RecordCache::FreeSlot(uint32_t index) {
  bytes_ -= slots_[index].record.size() + kOverheadBytes;
  --count_;
  slots_[index] = Slot();
  slots_[index].sub = std::exchange(first_free_, index);
}

void RecordCache::EvictOne() {
  KW_CHECK(count_ != 0);
  constexpr size_t kLookAhead = 4;
  for (size_t passed = 0;;) {
    if (hand_ >= slots_.size()) hand_ = 0;
    Slot& slot = slots_[hand_++];
    if (!slot.record.has_value()) continue;
    if (std::exchange(slot.is_used, false) && passed++ < kPassedMax) continue;
    if (hand_ + kLookAhead < slots_.size() && slots_[hand_ + kLookAhead].record.has_value()) {
      __builtin_prefetch(slots_[hand_ + kLookAhead].record.data() - 8, 1);
    }
    return FreeSlot(hand_ - 1);
  }
}

}  // namespace keyway::mvcc
