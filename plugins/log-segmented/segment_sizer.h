// SPDX-License-Identifier: Apache-2.0
//
// SegmentSizer chooses the size of the next segment by the log's write rate. A quiet log keeps little space ahead of its
// entries, and a busy one changes files rarely. The size doubles only after a segment of the current size has
// filled, so the spare is no larger than the burst that caused it. At a steady rate it stays the same, which lets the pool recycle files.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

namespace keyway::log_segmented {

// A smaller spare would leave too little room for the log if something else fills the disk.
inline constexpr uint64_t kQuietSegmentBytes = 16 << 20;

class SegmentSizer {
 public:
  // It starts with the largest size that `initial_bytes` holds. The sizes are `bytes_min` times a power of two, and `bytes_max`.
  SegmentSizer(uint64_t bytes_min, uint64_t bytes_max, uint64_t initial_bytes, uint64_t now_ns)
      : bytes_min_(std::min(bytes_min, bytes_max)), bytes_max_(bytes_max), begun_ns_(now_ns) {
    while (bytes() < bytes_max_ && ComputeBytes(doublings_ + 1) <= initial_bytes) ++doublings_;
  }

  [[nodiscard]] uint64_t bytes() const { return ComputeBytes(doublings_); }

  // Records that the log has filled a segment of `filled_bytes`, and begins the next one.
  void NoteFilled(uint64_t filled_bytes, uint64_t now_ns) {
    const double seconds = static_cast<double>(now_ns - std::exchange(begun_ns_, now_ns)) / 1e9;
    const auto estimate_fill_seconds = [&] {
      return seconds * static_cast<double>(bytes()) / static_cast<double>(filled_bytes);
    };
    if (bytes() < bytes_max_ && filled_bytes >= bytes() && estimate_fill_seconds() < kFillSecondsMin)
      ++doublings_;
    while (doublings_ > 0 && estimate_fill_seconds() > kFillSecondsMax) --doublings_;
  }

 private:
  static constexpr double kFillSecondsMin = 30, kFillSecondsMax = 300;

  [[nodiscard]] uint64_t ComputeBytes(int doublings) const {
    return std::min(bytes_min_ << doublings, bytes_max_);
  }

  const uint64_t bytes_min_, bytes_max_;
  uint64_t begun_ns_;
  int doublings_ = 0;
};

}  // namespace keyway::log_segmented
