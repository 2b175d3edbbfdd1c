// SPDX-License-Identifier: Apache-2.0
//
// Timer: a completion at the clock whose owner can wait until the clock has let go of it.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <utility>

#include "kernel/base/clock.h"

namespace keyway::core {

class Timer {
 public:
  // `fire` runs on the clock's thread, and only hands over. The clock outlives the timer.
  Timer(Clock* clock, std::function<void()> fire) : clock_(clock), fire_(std::move(fire)) {
    completion_.done = &Timer::Done;
    completion_.ctx = this;
  }

  // Fires once. It may be started again as soon as `fire` has begun. Wait() or Cancel() before it is destroyed. [any]
  void Start(uint64_t delay_ns) {
    {
      std::lock_guard lock(mutex_);
      ++started_;
    }
    clock_->After(delay_ns, &completion_);
  }
  // Blocks until `fire` has returned for each Start(). [any but the clock's]
  void Wait() {
    std::unique_lock lock(mutex_);
    ended_.wait(lock, [this] { return started_ == 0; });
  }
  // The same, but what is not due yet never fires.
  void Cancel() {
    clock_->Cancel(&completion_);
    Wait();
  }

 private:
  static void Done(kw_completion* self, int32_t code, const kw_error*) {
    Timer& timer = *static_cast<Timer*>(self->ctx);
    if (code == KW_OK) timer.fire_();
    std::lock_guard lock(timer.mutex_);
    --timer.started_;
    timer.ended_.notify_all();
  }

  Clock* const clock_;
  const std::function<void()> fire_;
  kw_completion completion_{};
  std::mutex mutex_;  // Guards what follows.
  std::condition_variable ended_;
  int started_ = 0;
};

}  // namespace keyway::core
