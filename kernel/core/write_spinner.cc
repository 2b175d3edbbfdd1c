// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/write_spinner.h"

#include <sched.h>
#include <sys/resource.h>

#include <algorithm>

namespace keyway::core {

bool YieldProcessor() {
  rusage before{}, after{};
  getrusage(RUSAGE_THREAD, &before);
  sched_yield();
  getrusage(RUSAGE_THREAD, &after);
  return after.ru_nivcsw != before.ru_nivcsw;
}

void WriteSpinner::Spin(size_t pending_writes) {
  constexpr uint32_t kBackOffMax = 4096;
  if (pending_writes > 1) waits_to_skip_ = std::max(waits_to_skip_, kLoneWaitsMin);
  if (pending_writes != 1 || !inbox_->Empty()) return;
  if (waits_to_skip_ != 0) {
    --waits_to_skip_;
    return;
  }
  const uint64_t end_ns = clock_->MonoNs() + kSpinNsMax;
  do {
    if (yield_() || clock_->MonoNs() >= end_ns) {
      waits_to_skip_ = back_off_ = std::min(2 * back_off_ + 1, kBackOffMax);
      return;
    }
  } while (inbox_->Empty());
  back_off_ = back_off_ * 7 / 8;
}

}  // namespace keyway::core
