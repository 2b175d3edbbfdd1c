// SPDX-License-Identifier: Apache-2.0
//
// WakeupProbe tells whether the process gets a CPU when it wants one. It sets a timer for a random moment, and measures how
// late that fires. Ticks alone would miss a cgroup's CPU quota, whose period is as long as a heartbeat by default.
//
// A quiet process is probed on every tenth tick, until a wakeup is late.
//
// The core thread calls all methods.
#pragma once

#include <atomic>
#include <cstdint>
#include <random>

#include "kernel/base/clock.h"
#include "kernel/core/timer.h"

namespace keyway::core {

class WakeupProbe {
 public:
  // `clock` must outlive this object.
  explicit WakeupProbe(Clock* clock) : clock_(clock), timer_(clock, [this] { RecordWakeup(); }) {}

  // Call it on each tick. Returns whether the latest wakeup was late. `period_ns` is the time between two ticks.
  bool WasLate(uint64_t period_ns, bool is_busy) {
    const bool was_late = delay_ns_.load() >= kLateNsMin;
    ++ticks_;
    if (was_late) alert_until_tick_ = ticks_ + kAlertTicks;
    const bool is_due = is_busy || ticks_ < alert_until_tick_ || ticks_ % kTicksPerQuietProbe == 0;
    if (is_due && !is_pending_.exchange(true)) {
      const uint64_t wait_ns = std::uniform_int_distribution<uint64_t>(0, period_ns)(random_);
      due_ns_.store(clock_->MonoNs() + wait_ns);
      timer_.Start(wait_ns);
    }
    return was_late;
  }
  // Call it before the clock stops, if WasLate() was ever called.
  void Stop() { timer_.Cancel(); }

 private:
  static constexpr uint64_t kLateNsMin = 10'000'000;
  static constexpr uint64_t kTicksPerQuietProbe = 10, kAlertTicks = 50;

  void RecordWakeup() {
    const uint64_t now_ns = clock_->MonoNs(), due_ns = due_ns_.load();
    delay_ns_.store(now_ns > due_ns ? now_ns - due_ns : 0);
    is_pending_.store(false);
  }

  Clock* const clock_;
  std::minstd_rand random_{static_cast<uint32_t>(clock_->MonoNs())};
  uint64_t ticks_ = 0, alert_until_tick_ = 0;
  std::atomic<uint64_t> due_ns_ = 0, delay_ns_ = 0;
  std::atomic<bool> is_pending_ = false;
  Timer timer_;
};

}  // namespace keyway::core
