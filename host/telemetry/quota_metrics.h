// SPDX-License-Identifier: Apache-2.0
//
// QuotaMetrics publishes the usage of the fullest storage quotas. It measures them in the background, so a scrape never
// waits for the core. It belongs to the control thread, and a mutex guards the figures that scrapes read.
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <vector>

#include "host/live/live_config.h"
#include "kernel/api/member_handle.h"
#include "kernel/base/metrics.h"

namespace keyway {

class QuotaMetrics {
 public:
  // The arguments outlive this object. It is created before the node, and outlives that.
  QuotaMetrics(MetricsRegistry* registry, LiveConfig* live);
  ~QuotaMetrics();
  QuotaMetrics(const QuotaMetrics&) = delete;
  QuotaMetrics& operator=(const QuotaMetrics&) = delete;

  // Publishes a finished measurement, and starts the next one when it is due. While there are rules, call it a few
  // times a second.
  void Poll(core::MemberHandle* node, uint64_t now_ns);
  [[nodiscard]] bool has_rules() const { return has_rules_.load(); }

 private:
  struct Row {
    MetricLabels labels;
    kw_quota figures;  // Its pointers are not valid.
  };

  void Publish(const kw_reply& reply);
  void Collect(MetricSink* sink);

  MetricsRegistry* const registry_;
  uint64_t collector_ = 0;
  kw_quota_request request_{};
  uint64_t started_ns_ = 0, next_start_ns_ = 0;
  std::atomic<bool> has_rules_{false};
  std::atomic<bool> is_measuring_{false};  // The node owns `request_`.
  std::atomic<kw_reply*> reply_{nullptr};

  std::mutex mutex_;
  std::vector<Row> rows_;
};

}  // namespace keyway
