// SPDX-License-Identifier: Apache-2.0
//
// Reports in the metrics and the log how far this member has come with a snapshot from the leader. [core]
#pragma once

#include <cstdint>

#include "kernel/replica/self.h"

namespace keyway::core {

class SnapshotProgress {
 public:
  // A member with usable data unpacks a snapshot after it has received all of it. Any other does both at once.
  enum class Phase : uint8_t { kNone, kReceiving, kUnpacking };
  static constexpr uint64_t kLogEveryMs = 5000;

  // `self` must outlive this object.
  explicit SnapshotProgress(const Self* self) : self_(self) {}

  // `total_bytes` is 0 if it is unknown. Phase::kNone ends the reports.
  void Begin(Phase phase, uint64_t total_bytes = 0);
  // Takes the sender's estimate.
  void SetEstimate(uint64_t total_bytes);
  void Add(uint64_t bytes);
  void Tick();

 private:
  [[nodiscard]] uint64_t EstimateTotalBytes() const;
  [[nodiscard]] uint64_t EstimateRemainingSeconds() const;
  void Publish() const;

  const Self* const self_;
  Phase phase_ = Phase::kNone;
  uint64_t done_bytes_ = 0, total_bytes_ = 0;
  uint64_t first_bytes_ = 0;  // They arrived before the clock began, so the rate excludes them.
  uint64_t begun_ms_ = 0, logged_ms_ = 0;
};

}  // namespace keyway::core
