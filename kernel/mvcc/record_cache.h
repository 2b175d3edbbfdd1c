// SPDX-License-Identifier: Apache-2.0
//
// The cache of newest records, bounded by bytes. A key's entry in the index names a slot, and the slot names the
// revision that it holds, so an eviction does not touch the index. A clock hand finds the records that were not read
// lately.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/mvcc/item.h"

namespace keyway::mvcc {

class RecordCache {
 public:
  explicit RecordCache(size_t bytes_max) : bytes_max_(bytes_max) {}

  // Caches `record`, which has `revision`, in place of the newest record of `item`, and returns the slot for the index.
  // `used`: as if it had been read once. It may be dropped at any later Insert(), even by this one.
  [[nodiscard]] uint32_t Insert(const Item& item, Revision revision, SharedBytes record, bool used);
  void Remove(const Item& item);

  // Returns the newest record of `item`, or null. The pointer is valid until the cache changes.
  const SharedBytes* Find(const Item& item) const {
    return Holds(item) ? &slots_[item.cache_slot()].record : nullptr;
  }
  void MarkUsed(const Item& item) {
    if (Holds(item)) slots_[item.cache_slot()].is_used = true;
  }
  void PrefetchSlot(const Item& item) const {
    if (item.cache_slot() < slots_.size()) __builtin_prefetch(&slots_[item.cache_slot()]);
  }
  // Loads the reference count of the record.
  void PrefetchRecord(const Item& item) const {
    if (const SharedBytes* record = Find(item)) __builtin_prefetch(record->data() - 8, 1);
  }

  bool HasRoomFor(const SharedBytes& record) const {
    return bytes_ + record.size() + kOverheadBytes <= bytes_max_;
  }
  size_t bytes() const { return bytes_; }
  size_t count() const { return count_; }

 private:
  static constexpr uint32_t kNoSlot = ~0u;
  struct Slot {
    SharedBytes record;
    int64_t main = -1;  // Negative in a free slot.
    uint32_t sub = 0;   // In a free slot, the next free one.
    bool is_used = false;
  };
  // What a cached record costs beyond its bytes: the block's header, malloc's, and the slot.
  static constexpr size_t kOverheadBytes = SharedBytes::kOverheadBytes + 8 + sizeof(Slot);
  // Records that the hand passes at most before it takes one that was read lately.
  static constexpr size_t kPassedMax = 32;
  // The index stores the number of a slot in 24 bits.
  static constexpr size_t kSlotsMax = 1u << 24;

  bool Holds(const Item& item) const {
    if (item.cache_slot() >= slots_.size()) return false;
    const Slot& slot = slots_[item.cache_slot()];
    return slot.main == item.revision().main && slot.sub == static_cast<uint32_t>(item.revision().sub);
  }
  void FreeSlot(uint32_t index);
  void EvictOne();

  const size_t bytes_max_;
  std::vector<Slot> slots_;
  uint32_t first_free_ = kNoSlot;  // The slot that was freed last.
  uint32_t hand_ = 0;
  size_t bytes_ = 0, count_ = 0;
};

}  // namespace keyway::mvcc
