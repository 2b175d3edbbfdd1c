// SPDX-License-Identifier: Apache-2.0
//
// WriteWindow limits the writes that this member has proposed and not yet applied. The log is first come, first served,
// so a backlog has to wait in front of it, in the intake's fair queues. Small and large writes have one window each. [core]
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "kernel/service/admission/fair_tuning.h"

namespace keyway::core {

class WriteWindow {
 public:
  void Add(size_t cost, uint64_t now_ms) {
    if (in_flight_ == 0) RestartStallTimer(now_ms);
    in_flight_ += cost;
  }
  void Remove(size_t cost) { in_flight_ -= cost; }
  // Records that a write which was proposed at `sent_ms` has been applied.
  void OnApplied(uint64_t sent_ms, uint64_t now_ms) {
    RestartStallTimer(now_ms);
    if (now_ms - sent_ms > latency_ms_ && now_ms < measured_ms_ + kLatencyMemoryMs) return;
    latency_ms_ = now_ms - sent_ms;
    measured_ms_ = now_ms;
  }
  void RestartStallTimer(uint64_t now_ms) { progress_ms_ = now_ms; }

  size_t in_flight() const { return in_flight_; }
  // Returns the cost that may still enter a window of `keys`, plus `keys_per_ms` for the commit latency.
  size_t GetFreeKeys(size_t keys, size_t keys_per_ms, uint64_t now_ms) const {
    if (now_ms >= progress_ms_ + kWindowStallMs) return SIZE_MAX;
    const size_t size = keys + keys_per_ms * std::min(latency_ms_, kLatencyMsMax);
    return size - std::min(size, in_flight_);
  }

 private:
  size_t in_flight_ = 0;
  uint64_t progress_ms_ = 0;
  uint64_t latency_ms_ = 0;
  uint64_t measured_ms_ = 0;
};

}  // namespace keyway::core
