// SPDX-License-Identifier: Apache-2.0
//
// SpaceRecovery follows a compaction of a full store until the engine's size shows what it has freed.
//
// Some engines, such as RocksDB, count deleted records until they merge their files, and merge only while they grow. If the
// size has not followed the compaction, the member therefore defragments by itself. Meanwhile its size is unknown, so it
// raises no new alarm until it has grown by a quarter of the quota, and writes work as soon as the operator has disarmed the
// old one.
//
// The class does no I/O, and belongs to the core thread.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

namespace keyway::core {

class SpaceRecovery {
 public:
  struct Sizes {
    uint64_t engine_bytes = 0;
    std::optional<uint64_t> record_bytes;  // The kernel's own count, if it has one.
  };

  void BeginCompaction(const Sizes& sizes) {
    if (!is_size_unknown()) first_engine_bytes_ = sizes.engine_bytes;
    before_ = sizes;
  }
  void CancelCompaction() { before_.reset(); }
  // Has no effect without BeginCompaction().
  void EndCompaction(const Sizes& after) {
    if (!before_.has_value()) return;
    const Sizes before = *before_;
    before_.reset();
    const uint64_t notable_bytes = before.engine_bytes / 100;
    const uint64_t freed_bytes = before.record_bytes.has_value() && after.record_bytes.has_value()
                                     ? Subtract(*before.record_bytes, *after.record_bytes)
                                     : notable_bytes;
    if (freed_bytes >= notable_bytes && Subtract(before.engine_bytes, after.engine_bytes) < freed_bytes / 2) {
      reclaim_ = Reclaim::kDue;
    }
  }
  // Call these for every defragmentation.
  void BeginReclaim() {
    if (reclaim_ == Reclaim::kDue) reclaim_ = Reclaim::kRunning;
  }
  void EndReclaim() {
    if (reclaim_ == Reclaim::kRunning) reclaim_ = Reclaim::kNone;
  }

  [[nodiscard]] bool is_compacting() const { return before_.has_value(); }
  [[nodiscard]] bool is_reclaim_due() const { return reclaim_ == Reclaim::kDue; }
  [[nodiscard]] bool is_size_unknown() const { return is_compacting() || reclaim_ != Reclaim::kNone; }
  // Returns the size at which the store counts as full. A client that keeps writing must not fill the disk meanwhile.
  [[nodiscard]] uint64_t GetFullBytes(uint64_t quota_bytes) const {
    return is_size_unknown() ? std::max(quota_bytes, first_engine_bytes_) + quota_bytes / 4 : quota_bytes;
  }

 private:
  enum class Reclaim : uint8_t { kNone, kDue, kRunning };

  static uint64_t Subtract(uint64_t from, uint64_t bytes) { return from - std::min(from, bytes); }

  std::optional<Sizes> before_;
  uint64_t first_engine_bytes_ = 0;  // When the size became unknown.
  Reclaim reclaim_ = Reclaim::kNone;
};

}  // namespace keyway::core
