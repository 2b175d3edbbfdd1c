// SPDX-License-Identifier: Apache-2.0
//
// ActivityMeter tells a busy process from a quiet one by its CPU time. Memory cannot grow quickly without CPU time, and a
// quiet process does not use up a CPU quota, so the threads that watch for those can sleep longer in a quiet process.
#pragma once

#include <cstdint>
#include <utility>

namespace keyway {

// It belongs to one thread.
class ActivityMeter {
 public:
  // Returns whether the process has been busy since the previous call. `cpu_ns` is the CPU time of all its threads.
  bool WasBusy(uint64_t now_ns, uint64_t cpu_ns) {
    const uint64_t used_ns = cpu_ns - std::exchange(cpu_ns_, cpu_ns);
    return 100 * used_ns >= kBusyPercentMin * (now_ns - std::exchange(time_ns_, now_ns));
  }

 private:
  static constexpr uint64_t kBusyPercentMin = 3;  // Of one core.

  uint64_t time_ns_ = 0, cpu_ns_ = 0;
};

}  // namespace keyway
