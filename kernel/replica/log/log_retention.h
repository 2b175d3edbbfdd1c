// SPDX-License-Identifier: Apache-2.0
//
// LogRetention decides how much of the log stays on disk for members that are unreachable or lag. [core]
//
// Every member retains the entries from raft::Raft::needed_index() on, so that they survive a change of the leader. The
// log may take [raft] log_retention_bytes for that, and at most half of the space that its disk can spare. Beyond that,
// the oldest entries go, and the member that needs them receives a snapshot. The log plugin measures the space, so this
// class keeps nothing for each entry.
//
// The log is also not retained beyond the size at which an incremental snapshot is cheaper. That snapshot carries only the
// missed records that still exist, and the member writes them once. Its fixed cost grows with the store.
#pragma once

#include <algorithm>
#include <cstdint>

#include "kernel/base/limits.h"
#include "kernel/replica/log/log_lane.h"
#include "kernel/replica/self.h"

namespace keyway::core {

// The retained log leaves this much of its disk to others, and takes at most half of the rest.
inline constexpr uint64_t kLogDiskReserveBytes = uint64_t{512} << 20;

// Returns the most log that is cheaper to replay than an incremental snapshot of a store of this size.
constexpr uint64_t EstimateUsefulLogBytes(uint64_t store_bytes) {
  return std::max(kLogBytesKept, store_bytes / 32);
}

class LogRetention {
 public:
  // `self` and `log` must outlive this object.
  LogRetention(const Self* self, LogLane* log) : self_(self), log_(log) {}

  // Returns the first entry to keep. `unretained` is the answer without retention, and `needed` is the first entry that
  // another member needs, or 0. The result follows the disk with the delay of one call.
  // `useful_bytes` is the most log that is cheaper than a snapshot.
  uint64_t ChooseFirstKept(uint64_t unretained, uint64_t needed, uint64_t useful_bytes = UINT64_MAX);

  // The first entry that the last call has retained, or UINT64_MAX if it has retained none.
  uint64_t first_retained() const { return first_retained_; }
  bool is_active() const { return first_retained_ != UINT64_MAX; }
  // Whether the last call had to give up entries that are needed.
  bool is_exhausted() const { return is_exhausted_; }

 private:
  void MeasureLog(uint64_t useful_bytes);
  void OnMeasured(const kw_log_usage& usage, uint64_t limit_bytes);

  const Self* const self_;
  LogLane* const log_;
  uint64_t first_retained_ = UINT64_MAX;
  uint64_t first_within_ = 0;  // Earlier entries exceed the limit, as of the last measurement.
  uint64_t limit_bytes_ = 0;
  uint64_t warn_after_ms_ = 0;
  bool is_exhausted_ = false;
  bool is_measuring_ = false;
  bool is_limit_useful_ = false;  // The limit is the size beyond which a snapshot is cheaper.
};

}  // namespace keyway::core
