// SPDX-License-Identifier: Apache-2.0
#include "series.h"

#include <algorithm>
#include <cmath>
#include <limits>
#include <utility>

#include "keyway/slice.hpp"

namespace keyway::flight_recorder {
namespace {

constexpr double kUnknown = std::numeric_limits<double>::quiet_NaN();

// An unknown name does not compile.
consteval size_t IndexOf(std::string_view name) {
  size_t index = 0;
  while (kSeries.at(index).name != name) ++index;
  return index;
}

// Each series is the sum of these metrics over all their labels.
constexpr std::pair<std::string_view, size_t> kSummedMetrics[] = {
    {"keyway_admission_refused_total", IndexOf("refused_per_second")},
    {"keyway_client_connections_refused_total", IndexOf("refused_per_second")},
    {"keyway_client_streams_refused_total", IndexOf("refused_per_second")},
    {"keyway_memory_refused_total", IndexOf("refused_per_second")},
    {"keyway_prefix_history_refusals_total", IndexOf("refused_per_second")},
    {"keyway_prefix_quota_refusals_total", IndexOf("refused_per_second")},
    {"etcd_mvcc_put_total", IndexOf("writes_per_second")},
    {"etcd_mvcc_delete_total", IndexOf("writes_per_second")},
    {"etcd_network_client_grpc_received_bytes_total", IndexOf("received_bytes_per_second")},
    {"etcd_network_client_grpc_sent_bytes_total", IndexOf("sent_bytes_per_second")},
    {"etcd_debugging_mvcc_events_total", IndexOf("watch_events_per_second")},
    {"etcd_server_proposals_pending", IndexOf("pending_proposals")},
    {"etcd_server_proposals_committed_total", IndexOf("apply_lag_entries")},
    {"etcd_mvcc_db_total_size_in_use_in_bytes", IndexOf("db_used_bytes")},
    {"etcd_server_quota_backend_bytes", IndexOf("db_quota_bytes")},
    {"etcd_debugging_mvcc_keys_total", IndexOf("keys")},
    {"keyway_client_connections", IndexOf("connections")},
    {"etcd_debugging_mvcc_watcher_total", IndexOf("watches")},
    {"keyway_memory_used_bytes", IndexOf("memory_bytes")},
    {"keyway_memory_limit_bytes", IndexOf("memory_limit_bytes")},
    {"etcd_server_has_leader", IndexOf("has_leader")},
    {"etcd_server_is_leader", IndexOf("is_leader")},
};

std::string_view FindLabel(const kw_sample& sample, std::string_view key) {
  for (const kw_field& label : std::span(sample.labels, sample.label_count)) {
    if (label.key == key) return View(label.value);
  }
  return {};
}

// Streams have no latency. The console's own polling is left out, so that an idle cluster looks idle.
bool IsOfClientRequests(const kw_sample& sample) {
  const std::string_view service = FindLabel(sample, "grpc_service"),
                         method = FindLabel(sample, "grpc_method");
  const bool is_polling = service == "keywaypb.Inspect" || service == "keywaypb.Recorder" ||
                          method == "Top" || method == "ListLimits" || method == "ListSettings" ||
                          method == "ListOwnClosedPrefixes";
  return FindLabel(sample, "grpc_type") == "unary" && !is_polling;
}

void AddToSum(double value, double* sum) { *sum = std::isnan(*sum) ? value : *sum + value; }

void AddToHistogram(const kw_sample& sample, Reading::Histogram* sum) {
  if (sample.buckets == nullptr) return;
  if (sum->counts.empty()) {
    sum->bounds.assign(sample.bounds, sample.bounds + sample.bound_count);
    sum->counts.resize(sample.bound_count + 1);
  }
  if (sum->bounds.size() != sample.bound_count) return;
  for (size_t i = 0; i < sum->counts.size(); ++i) sum->counts[i] += sample.buckets[i];
  sum->sum += sample.sum;
}

struct Latency {
  double mean_s = kUnknown, p99_s = kUnknown;
};

// The percentile is interpolated within its bucket.
Latency ComputeLatency(const Reading::Histogram& earlier, const Reading::Histogram& later) {
  std::vector<double> counts;
  double total = 0;
  for (size_t i = 0; i < later.counts.size(); ++i) {
    const uint64_t before = i < earlier.counts.size() ? std::min(earlier.counts[i], later.counts[i]) : 0;
    total += counts.emplace_back(static_cast<double>(later.counts[i] - before));
  }
  if (total == 0 || later.bounds.empty()) return {};
  Latency latency = {(later.sum - earlier.sum) / total, later.bounds.back()};
  double rank = 0.99 * total;
  for (size_t i = 0; i < later.bounds.size(); rank -= counts[i++]) {
    if (rank > counts[i]) continue;
    const double lower = i == 0 ? 0 : later.bounds[i - 1];
    latency.p99_s = lower + ((later.bounds[i] - lower) * rank / counts[i]);
    break;
  }
  return latency;
}

}  // namespace

void MergedValue::Add(Merge merge, float value, double weight) {
  if (!std::isfinite(value)) return;
  const double added = value;
  if (weight_ == 0) {
    value_ = added;
  } else if (merge == Merge::kMean) {
    value_ += (added - value_) * weight / (weight_ + weight);
  } else {
    value_ = merge == Merge::kMax ? std::max(value_, added) : std::min(value_, added);
  }
  weight_ += weight;
}

float MergedValue::Get() const { return static_cast<float>(weight_ == 0 ? kUnknown : value_); }

Reading ReadMetrics(std::span<const kw_sample> samples, double uptime_s, double cpu_s) {
  Reading reading = {.values = {}, .latency = {}, .fsync = {}, .uptime_s = uptime_s};
  auto& values = reading.values;
  values.fill(kUnknown);
  double applied_index = 0;
  std::string_view name;
  for (const kw_sample& sample : samples) {
    if (sample.name != name.data())
      name = sample.name;  // The samples of one metric normally share their name.
    if (name == "grpc_server_handled_total") {
      // Most pairs of a method and a code never occur. They matter only until each sum has a value.
      if (sample.value == 0 && !std::isnan(values[IndexOf("failed_per_second")]) &&
          !std::isnan(values[IndexOf("canceled_per_second")]))
        continue;
      if (!IsOfClientRequests(sample)) continue;
      AddToSum(sample.value, &values[IndexOf("requests_per_second")]);
      const std::string_view code = FindLabel(sample, "grpc_code");
      if (code != "OK") AddToSum(sample.value, &values[IndexOf("errors_per_second")]);
      if (code == "Canceled") AddToSum(sample.value, &values[IndexOf("canceled_per_second")]);
      if (code == "Unavailable" || code == "DeadlineExceeded" || code == "Internal" || code == "DataLoss")
        AddToSum(sample.value, &values[IndexOf("failed_per_second")]);
      continue;
    }
    if (name == "grpc_server_handling_seconds" && IsOfClientRequests(sample)) {
      AddToHistogram(sample, &reading.latency);
    }
    if (name == "etcd_disk_wal_fsync_duration_seconds") AddToHistogram(sample, &reading.fsync);
    if (name == "etcd_server_proposals_applied_total") applied_index = sample.value;
    if (name == "keyway_disk_free_bytes") {
      values[IndexOf("disk_free_bytes")] = std::fmin(values[IndexOf("disk_free_bytes")], sample.value);
    }
    for (const auto& [metric, index] : kSummedMetrics) {
      if (name == metric) AddToSum(sample.value, &values[index]);
    }
  }
  values[IndexOf("apply_lag_entries")] = std::fdim(values[IndexOf("apply_lag_entries")], applied_index);
  values[IndexOf("cpu_cores")] = cpu_s;
  values[IndexOf("uptime_seconds")] = uptime_s;
  return reading;
}

Figures ComputeFigures(const Reading& earlier, const Reading& later) {
  std::array<double, kSeries.size()> values = later.values;
  for (size_t i = 0; i < values.size(); ++i) {
    if (!kSeries[i].name.ends_with("_per_second") && i != IndexOf("cpu_cores")) continue;
    // A counter that has just appeared started at 0.
    values[i] = std::fdim(values[i], std::fmax(earlier.values[i], 0)) / (later.uptime_s - earlier.uptime_s);
  }
  const Latency latency = ComputeLatency(earlier.latency, later.latency);
  values[IndexOf("latency_mean_seconds")] = latency.mean_s;
  values[IndexOf("latency_p99_seconds")] = latency.p99_s;
  values[IndexOf("fsync_p99_seconds")] = ComputeLatency(earlier.fsync, later.fsync).p99_s;
  Figures figures = {};
  std::ranges::transform(values, figures.begin(), [](double value) { return static_cast<float>(value); });
  return figures;
}

}  // namespace keyway::flight_recorder
