// SPDX-License-Identifier: Apache-2.0
//
// The cache of newest records. A key's entry in the index names a slot, and the slot names the revision that it holds,
// so an eviction does not touch the index. A clock hand finds the records that were not used lately.
//
// An unread record is released after a short time, and any other some minutes after its last read. While watches
// need previous records, a key that is rewritten periodically stays until its next write is overdue.
//
// Lists neither add records nor renew them. Writes have a budget, so that a bulk write fills only a small part.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/base/prefetch.h"
#include "kernel/mvcc/item.h"

namespace keyway::mvcc {

class RecordCache {
 public:
  explicit RecordCache(size_t bytes_max) : configured_bytes_max_(bytes_max), bytes_max_(bytes_max) {}

  // These two cache `record` as the newest one of `item`, and return the slot for the index. The record may be
  // dropped at any later insertion, or not be taken at all.
  //
  // For a write at `revision`. `needs_previous`: a watch may ask for the record that a write replaces.
  [[nodiscard]] uint32_t InsertWritten(const Item& item, Revision revision, SharedBytes record,
                                       bool needs_previous);
  // For a record that a request needed and did not find here. `now` is the store's revision.
  [[nodiscard]] uint32_t InsertRead(const Item& item, SharedBytes record, int64_t now);
  void Remove(const Item& item);
  // Lowers the limit toward an eighth of the configured one. Each call evicts a bounded number of records.
  void LowerLimit();
  void RestoreLimit() { bytes_max_ = configured_bytes_max_; }
  // Releases a bounded number of the records whose time is over. Call it periodically.
  void Age(uint64_t elapsed_ms, int64_t now);

  // Returns the newest record of `item`, or null. The pointer is valid until the cache changes.
  const SharedBytes* Find(const Item& item) const {
    return Holds(item) ? &slots_[item.cache_slot()].record : nullptr;
  }
  // Renews the record, and protects it from the next eviction.
  void MarkUsed(const Item& item) {
    if (!Holds(item)) return;
    Slot& slot = slots_[item.cache_slot()];
    slot.is_used = true;
    slot.sweeps_left = kSweepsOfRead;
  }
  void PrefetchSlot(const Item& item) const {
    if (item.cache_slot() < slots_.size()) __builtin_prefetch(&slots_[item.cache_slot()]);
  }
  // Loads the reference count of the record.
  void PrefetchRecord(const Item& item) const {
    if (const SharedBytes* record = Find(item)) PrefetchLine(record->data() - 8);
  }

  size_t bytes() const { return bytes_; }
  size_t count() const { return count_; }

 private:
  static constexpr uint32_t kNoSlot = ~0u;
  // Age() visits each slot once in a sweep. An unread record outlasts the renewal period of Kubernetes' leases.
  static constexpr uint64_t kSweepMs = 10'000;
  static constexpr uint32_t kSweepsOfUnread = 2, kSweepsOfRead = 15;
  // In one sweep, writes may add one such part of the cache. The writes that it has waited for are free.
  static constexpr size_t kWrittenShares = 16;
  struct Slot {
    SharedBytes record;
    int64_t main = -1;  // Negative in a free slot.
    uint32_t sub = 0;   // In a free slot, the next free one.
    // The revisions between the key's last two writes, or 0 if the record is not kept for the next write.
    uint32_t period : 25 = 0;
    uint32_t sweeps_left : 4 = kSweepsOfUnread;
    bool is_used : 1 = false;
  };
  // What a cached record costs beyond its bytes: the block's header, malloc's, and the slot.
  static constexpr size_t kOverheadBytes = SharedBytes::kOverheadBytes + 8 + sizeof(Slot);
  // Records that the hand passes at most in search of an unused one.
  static constexpr size_t kPassedMax = 32;
  // The index stores the number of a slot in 24 bits.
  static constexpr size_t kSlotsMax = 1u << 24;

  bool Holds(const Item& item) const {
    if (item.cache_slot() >= slots_.size()) return false;
    const Slot& slot = slots_[item.cache_slot()];
    return slot.main == item.revision().main && slot.sub == static_cast<uint32_t>(item.revision().sub);
  }
  static size_t CostOf(const SharedBytes& record) { return record.size() + kOverheadBytes; }
  bool Fits(size_t cost) const { return bytes_ + cost <= bytes_max_ && count_ < kSlotsMax; }
  static bool IsAwaited(const Slot& slot, int64_t now);
  bool MakeRoom(size_t cost, int64_t now, bool is_read);
  bool EvictOne(int64_t now, bool is_read);
  uint32_t FillSlot(Revision revision, SharedBytes record);
  void FreeSlot(uint32_t index);

  const size_t configured_bytes_max_;
  size_t bytes_max_;
  std::vector<Slot> slots_;
  uint32_t first_free_ = kNoSlot;  // The slot that was freed last.
  uint32_t hand_ = 0;
  uint32_t swept_slots_ = 0;
  uint64_t sweep_ms_ = 0;
  size_t bytes_ = 0, count_ = 0;
  size_t written_bytes_ = 0;  // Writes have used this much of their budget in the current sweep.
};

}  // namespace keyway::mvcc
