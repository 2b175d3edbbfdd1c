// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/write_spinner.h"

#include <algorithm>
#include <thread>

namespace keyway::core {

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
    // On a contended processor this takes a whole time slice, which counts as a failure.
    std::this_thread::yield();
    if (clock_->MonoNs() >= end_ns) {
      waits_to_skip_ = back_off_ = std::min(2 * back_off_ + 1, kBackOffMax);
      return;
    }
  } while (inbox_->Empty());
  back_off_ = back_off_ * 7 / 8;
}

}  // namespace keyway::core
