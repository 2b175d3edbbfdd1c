// SPDX-License-Identifier: Apache-2.0
//
// One turn of the core thread holds up all clients, so none may be long, whatever is asked for. Two gauges show the
// longest of the last 30 to 60 s: by the clock, and in processor time. If only the first is high, it is the machine
// that has held the thread up.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "kernel/base/metrics.h"

namespace keyway::core {

class LongestTurn {
 public:
  // `metrics` outlives this. `cpu_ns` gives the processor time of the calling thread.
  LongestTurn(MetricsRegistry* metrics, uint64_t (*cpu_ns)())
      : cpu_ns_(cpu_ns),
        wall_{metrics->Gauge(
            "keyway_core_longest_turn_microseconds",
            "The longest event-loop iteration of the core thread in the last 30 to 60 seconds.")},
        cpu_{metrics->Gauge("keyway_core_longest_turn_cpu_microseconds",
                            "The highest CPU time of one event-loop iteration in the last 30 to 60 seconds. "
                            "It may be up to 1 ms too high.")} {}

  // After each turn. [core]
  void Note(uint64_t begin_ns, uint64_t end_ns) {
    if (end_ns > window_begin_ns_ + kWindowNs) {
      window_begin_ns_ = end_ns;
      wall_.BeginWindow();
      cpu_.BeginWindow();
    }
    const uint64_t took_ns = end_ns - begin_ns;
    wall_.Note(took_ns);
    unsampled_ns_ += took_ns;
    if (unsampled_ns_ < kSampleNs) return;
    unsampled_ns_ = 0;
    const uint64_t before_ns = std::exchange(sampled_cpu_ns_, cpu_ns_());
    cpu_.Note(std::min(took_ns, sampled_cpu_ns_ - before_ns));
  }

 private:
  static constexpr uint64_t kWindowNs = 30'000'000'000;
  // Reading the processor time is a system call: once for so much of turns.
  static constexpr uint64_t kSampleNs = 1'000'000;

  // The greatest of this window of time and of the one before.
  struct Greatest {
    void BeginWindow() {
      before_ns = std::exchange(now_ns, 0);
      Show();
    }
    void Note(uint64_t ns) {
      if (ns <= now_ns) return;
      now_ns = ns;
      Show();
    }
    void Show() { Set(gauge, static_cast<int64_t>(std::max(now_ns, before_ns) / 1000)); }

    uint64_t* gauge;
    uint64_t now_ns = 0, before_ns = 0;
  };

  uint64_t (*const cpu_ns_)();
  Greatest wall_, cpu_;
  uint64_t window_begin_ns_ = 0;
  uint64_t unsampled_ns_ = 0;    // Of the turns since the processor time was read,
  uint64_t sampled_cpu_ns_ = 0;  // and what it was.
};

}  // namespace keyway::core
