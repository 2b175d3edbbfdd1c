// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/thread_metrics.h"

#include <algorithm>
#include <utility>

namespace keyway {
namespace {

// The flight recorder collects the metrics every two seconds, and Poll() normally finds that sample recent enough.
constexpr uint64_t kThreadSampleGapNsMin = 1'500'000'000, kThreadSampleGapNsMax = 2'200'000'000;
constexpr uint64_t kAbsentQuotaReadEveryNs = 10'000'000'000;
constexpr uint64_t kRecentPeriodNsMin = 4'000'000'000;
// This covers the 64 threads that `io_threads` allows. Further names are reported as "other".
constexpr size_t kThreadNamesMax = 128;

// Returns the growth of a thread's counter. It can fall if a new thread has reused the ID.
uint64_t MeasureGrowth(uint64_t before, uint64_t now) { return now - std::min(before, now); }

resources::ThreadTimes FindThreadTimes(const std::map<uint64_t, resources::ThreadTimes>& threads,
                                       uint64_t id) {
  const auto found = threads.find(id);
  return found == threads.end() ? resources::ThreadTimes() : found->second;
}

}  // namespace

ThreadMetrics::ThreadMetrics(MetricsRegistry* registry, RealClock* clock)
    : registry_(registry),
      clock_(clock),
      collector_(registry->AddCollector([this](MetricSink& sink) { Collect(&sink); })) {}

ThreadMetrics::~ThreadMetrics() { registry_->RemoveCollector(collector_); }

void ThreadMetrics::Poll() {
  const std::lock_guard lock(mutex_);
  if (history_.empty() || clock_->MonoNs() - history_.back().time_ns >= kThreadSampleGapNsMax) TakeSample();
}

void ThreadMetrics::TakeSample() {
  Sample sample{clock_->MonoNs(), reader_.Read(), {}};
  if (latest_.quota.cpus != 0 || sample.time_ns >= next_quota_read_ns_) {
    next_quota_read_ns_ = sample.time_ns + kAbsentQuotaReadEveryNs;
    sample.quota = cgroups_.ReadCpuQuota();
  }
  // A process without free descriptors cannot read the files. The next sample must not count all time again.
  if (sample.threads.empty()) return;
  for (auto& [id, times] : sample.threads) {
    if (totals_.size() >= kThreadNamesMax && !totals_.contains(times.name)) times.name = "other";
    const resources::ThreadTimes before = FindThreadTimes(latest_.threads, id);
    Total& total = totals_[times.name];
    total.cpu_ns += MeasureGrowth(before.cpu_ns, times.cpu_ns);
    total.wait_ns += MeasureGrowth(before.wait_ns, times.wait_ns);
  }
  latest_ = std::move(sample);
  if (history_.empty() || latest_.time_ns - history_.back().time_ns >= kThreadSampleGapNsMin) {
    history_.push_back(latest_);
  }
  while (history_.size() > 1 && latest_.time_ns - history_[1].time_ns >= kRecentPeriodNsMin)
    history_.pop_front();
}

void ThreadMetrics::WriteRatios(const Sample& start, MetricSink* sink) const {
  const auto period_ns = static_cast<double>(latest_.time_ns - start.time_ns);
  const auto ratio = [period_ns](double ns) { return std::min(1.0, ns / period_ns); };
  std::map<std::string, Total> busiest;
  for (const auto& [id, times] : latest_.threads) {
    const resources::ThreadTimes before = FindThreadTimes(start.threads, id);
    const Total recent{MeasureGrowth(before.cpu_ns, times.cpu_ns),
                       MeasureGrowth(before.wait_ns, times.wait_ns)};
    Total& most = busiest[times.name];
    if (recent.cpu_ns + recent.wait_ns > most.cpu_ns + most.wait_ns) most = recent;
  }
  for (const auto& [name, recent] : busiest) {
    sink->Gauge(
        "keyway_thread_busy_ratio",
        "Share of about the last five seconds in which the busiest thread with this name ran on a CPU.",
        ratio(static_cast<double>(recent.cpu_ns)), {{"thread", name}});
    sink->Gauge(
        "keyway_thread_cpu_wait_ratio",
        "Share of about the last five seconds in which the busiest thread with this name waited for a CPU.",
        ratio(static_cast<double>(recent.wait_ns)), {{"thread", name}});
  }
  if (latest_.quota.cpus == 0 || latest_.quota.cpus != start.quota.cpus) return;
  const uint64_t periods = MeasureGrowth(start.quota.throttled_periods, latest_.quota.throttled_periods);
  sink->Gauge(
      "keyway_cpu_throttled_ratio",
      "Share of the scheduler periods of about the last five seconds in which the cgroup used up its CPU "
      "quota. It is absent without a quota.",
      ratio(static_cast<double>(periods) * latest_.quota.period_seconds * 1e9));
}

void ThreadMetrics::Collect(MetricSink* sink) {
  const std::lock_guard lock(mutex_);
  TakeSample();
  for (const auto& [name, total] : totals_) {
    sink->Counter("keyway_thread_cpu_seconds_total",
                  "User and system CPU time of the threads with this name.",
                  static_cast<double>(total.cpu_ns) / 1e9, {{"thread", name}});
    sink->Counter("keyway_thread_cpu_wait_seconds_total",
                  "Time in which the threads with this name were ready to run but waited for a CPU.",
                  static_cast<double>(total.wait_ns) / 1e9, {{"thread", name}});
  }
  if (!history_.empty() && latest_.time_ns - history_.front().time_ns >= kRecentPeriodNsMin) {
    WriteRatios(history_.front(), sink);
  }
}

}  // namespace keyway
