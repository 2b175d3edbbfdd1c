// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <deque>
#include <memory>
#include <mutex>
#include <string>

#include "migrate/cluster.h"
#include "migrate/worker.h"

struct event_base;
struct evhttp;

namespace keyway::ctl::migrate {

// Derives the copy's lag and the primary's write rate from samples of the primary's revision.
class LagMeter {
 public:
  void AddSample(int64_t primary_revision, Clock::time_point now);
  // Returns the age of the oldest sample that the copy has not reached.
  double MeasureLagSeconds(int64_t copy_revision, Clock::time_point now);

  [[nodiscard]] int64_t primary_revision() const { return last_.revision; }
  [[nodiscard]] int64_t peak_rate() const { return peak_rate_; }  // In revisions per second.

 private:
  struct Sample {
    int64_t revision = 0;
    Clock::time_point time;
  };

  std::deque<Sample> unreached_;
  Sample last_, rate_start_;
  int64_t peak_rate_ = 0;
};

struct TrialMetrics {
  Situation situation;
  BySide<bool> is_reachable = {false, false};
  bool is_replicating = false;
  bool has_diverged = false;
  bool is_overtaken = false;
  bool users_differ = false;
  size_t trial_machines = 0;
  int64_t primary_revision = 0;
  int64_t copy_revision = 0;
  double lag_seconds = 0;
  Note verified;
  double copy_quota_ratio = 0;
};

// Returns the text format of Prometheus.
std::string FormatMetrics(const TrialMetrics& metrics);

// Serves /metrics over plain HTTP, on a thread of its own.
class MetricsServer {
 public:
  MetricsServer();

  // `address` is HOST:PORT.
  absl::Status Listen(const std::string& address);
  void Publish(const TrialMetrics& metrics);

 private:
  std::mutex mutex_;  // Guards page_.
  std::string page_;
  std::unique_ptr<event_base, void (*)(event_base*)> loop_;
  std::unique_ptr<evhttp, void (*)(evhttp*)> http_;
  Worker worker_;
};

}  // namespace keyway::ctl::migrate
