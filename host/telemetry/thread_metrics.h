// SPDX-License-Identifier: Apache-2.0
//
// ThreadMetrics exports how busy each thread of the process is, and how often a CPU quota throttles it. Besides counters,
// it exports ratios for the last few seconds, so that `keywayctl doctor` needs only one scrape.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <mutex>
#include <string>

#include "host/system/real_clock.h"
#include "kernel/base/metrics.h"
#include "resources/limits.h"
#include "resources/thread_times.h"

namespace keyway {

// All methods may be called on any thread.
class ThreadMetrics {
 public:
  // The arguments must outlive this object.
  ThreadMetrics(MetricsRegistry* registry, RealClock* clock);
  ~ThreadMetrics();
  ThreadMetrics(const ThreadMetrics&) = delete;
  ThreadMetrics& operator=(const ThreadMetrics&) = delete;

  // Takes a sample if one is due. Call it at least once a second.
  void Poll();

 private:
  struct Sample {
    uint64_t time_ns = 0;
    std::map<uint64_t, resources::ThreadTimes> threads;
    resources::CpuQuota quota;
  };
  struct Total {
    uint64_t cpu_ns = 0, wait_ns = 0;
  };

  // The callers of these two hold mutex_.
  void TakeSample();
  void WriteRatios(const Sample& start, MetricSink* sink) const;

  void Collect(MetricSink* sink);

  MetricsRegistry* const registry_;
  RealClock* const clock_;
  const resources::Cgroups cgroups_;
  std::mutex mutex_;
  resources::ThreadTimesReader reader_;
  uint64_t next_quota_read_ns_ = 0;
  Sample latest_;
  std::deque<Sample> history_;           // The oldest sample comes first.
  std::map<std::string, Total> totals_;  // They include threads that have exited.
  const uint64_t collector_;
};

}  // namespace keyway
