// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/snapshot/snapshot_progress.h"

#include <algorithm>
#include <cmath>

#include "kernel/base/log.h"

namespace keyway::core {

void SnapshotProgress::Begin(Phase phase, uint64_t total_bytes) {
  phase_ = phase;
  done_bytes_ = first_bytes_ = 0;
  total_bytes_ = total_bytes;
  begun_ms_ = logged_ms_ = self_->now_ms();
  Publish();
}

void SnapshotProgress::SetEstimate(uint64_t total_bytes) {
  if (phase_ == Phase::kReceiving) total_bytes_ = total_bytes;
}

void SnapshotProgress::Add(uint64_t bytes) {
  if (done_bytes_ == 0) first_bytes_ = bytes;
  done_bytes_ += bytes;
}

// An estimate that was too low grows, so that the percentage stays below 100.
uint64_t SnapshotProgress::EstimateTotalBytes() const {
  return total_bytes_ == 0 ? 0 : std::max(total_bytes_, done_bytes_ + (done_bytes_ / 99) + 1);
}

uint64_t SnapshotProgress::EstimateRemainingSeconds() const {
  if (total_bytes_ == 0 || done_bytes_ == first_bytes_) return 0;
  const double seconds_per_byte = static_cast<double>(self_->now_ms() - begun_ms_) / 1000 /
                                  static_cast<double>(done_bytes_ - first_bytes_);
  const double seconds = seconds_per_byte * static_cast<double>(EstimateTotalBytes() - done_bytes_);
  return static_cast<uint64_t>(std::ceil(std::min(seconds, 1e9)));
}

void SnapshotProgress::Publish() const {
  self_->rare_metrics.SetSnapshotProgress({.phase = static_cast<uint64_t>(phase_),
                                           .done_bytes = done_bytes_,
                                           .total_bytes = EstimateTotalBytes(),
                                           .remaining_seconds = EstimateRemainingSeconds()});
}

void SnapshotProgress::Tick() {
  if (phase_ == Phase::kNone) return;
  Publish();
  if (self_->now_ms() < logged_ms_ + kLogEveryMs) return;
  logged_ms_ = self_->now_ms();
  const char* const phase = phase_ == Phase::kReceiving ? "receiving" : "unpacking";
  const uint64_t total_bytes = EstimateTotalBytes();
  if (total_bytes == 0 || done_bytes_ == first_bytes_) {
    return Log(self_->logger, KW_LOG_INFO, "snapshot_install_progress",
               {{"phase", phase}, {"bytes", done_bytes_}});
  }
  Log(self_->logger, KW_LOG_INFO, "snapshot_install_progress",
      {{"phase", phase},
       {"bytes", done_bytes_},
       {"total_bytes", total_bytes},
       {"percent", done_bytes_ * 100 / total_bytes},
       {"remaining_s", EstimateRemainingSeconds()}});
}

}  // namespace keyway::core
