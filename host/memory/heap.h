// SPDX-License-Identifier: Apache-2.0
//
// The process's heap: its size, and the return of freed memory to the operating system.
#pragma once

#include <cstdint>

#include "resources/limits.h"

namespace keyway {

// It belongs to one thread.
class Heap {
 public:
  // A busy process keeps up to `slack_bytes` free at the top of each arena.
  explicit Heap(uint64_t slack_bytes) : slack_bytes_(slack_bytes) {}

  [[nodiscard]] resources::MemoryUse ReadUse() const { return meter_.Read(); }
  // Returns freed memory, if that is worthwhile. Other threads wait for the allocator meanwhile, so this takes a small
  // share of the time, and leaves a busy process alone unless `is_urgent`. Returns whether it has trimmed.
  bool MaybeTrim(uint64_t now_ns, bool is_urgent);

 private:
  // Returns the resident memory that is not allocated.
  [[nodiscard]] int64_t MeasureUnusedBytes() const;
  void FollowLoad(uint64_t now_ns);

  const resources::MemoryMeter meter_;
  const uint64_t slack_bytes_;
  bool is_busy_ = true;
  uint64_t checked_ns_ = 0, checked_cpu_ns_ = 0;
  uint64_t next_ns_ = 0, next_urgent_ns_ = 0;
  int64_t unused_bytes_min_ = 0;  // Since the last trim. So much is fragmented, and cannot be returned.
};

}  // namespace keyway
