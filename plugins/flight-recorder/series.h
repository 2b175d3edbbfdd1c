// SPDX-License-Identifier: Apache-2.0
//
// The recorded series, and their computation from the node's metrics.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "keyway/observer.h"

namespace keyway::flight_recorder {

// How the values of several periods become one. A peak or a dip stays visible in a coarse chart.
enum class Merge : uint8_t { kMean, kMax, kMin };

struct Series {
  std::string_view name;
  Merge merge;
  bool is_for_admin = false;
};

// Stored entries use these positions, so append new series at the end.
inline constexpr auto kSeries = std::to_array<Series>({
    {"requests_per_second", Merge::kMean},
    {"errors_per_second", Merge::kMean},
    {"refused_per_second", Merge::kMean},
    {"writes_per_second", Merge::kMean},
    {"latency_mean_seconds", Merge::kMax},
    {"latency_p99_seconds", Merge::kMax},
    {"fsync_p99_seconds", Merge::kMax},
    {"received_bytes_per_second", Merge::kMean},
    {"sent_bytes_per_second", Merge::kMean},
    {"watch_events_per_second", Merge::kMean},
    {"pending_proposals", Merge::kMax},
    {"apply_lag_entries", Merge::kMax},
    {"db_used_bytes", Merge::kMax},
    {"db_quota_bytes", Merge::kMax},
    {"disk_free_bytes", Merge::kMin},
    {"keys", Merge::kMax, true},
    {"connections", Merge::kMax},
    {"watches", Merge::kMax},
    {"memory_bytes", Merge::kMax},
    {"memory_limit_bytes", Merge::kMax},
    {"cpu_cores", Merge::kMean},
    {"uptime_seconds", Merge::kMin},
    {"has_leader", Merge::kMin},
    {"is_leader", Merge::kMean},
    {"failed_per_second", Merge::kMean},
    {"canceled_per_second", Merge::kMean},
});
using Figures = std::array<float, kSeries.size()>;

// Merges the values of one series. Values that are not finite are left out, and the result is NaN if all were.
class MergedValue {
 public:
  // `weight` is positive.
  void Add(Merge merge, float value, double weight);
  [[nodiscard]] float Get() const;

 private:
  double value_ = 0, weight_ = 0;
};

// The state of the metrics at one moment.
struct Reading {
  struct Histogram {
    std::vector<double> bounds;
    std::vector<uint64_t> counts;
    double sum = 0;
  };
  std::array<double, kSeries.size()>
      values;  // A rate has its counter here. NaN means that the metric is absent.
  Histogram latency, fsync;
  double uptime_s = 0;
};

Reading ReadMetrics(std::span<const kw_sample> samples, double uptime_s, double cpu_s);
// Returns the figures of the period between two readings.
Figures ComputeFigures(const Reading& earlier, const Reading& later);

}  // namespace keyway::flight_recorder
