// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/log/log_retention.h"

#include <algorithm>
#include <memory>

namespace keyway::core {
namespace {

struct LogMeasurement {
  kw_log_usage usage{};
  uint64_t limit_bytes = 0;
};

// If the plugin fails, the result lets no entry be retained.
LogMeasurement MeasureAgainstBudget(const LogPlugin& log, uint64_t budget_bytes) {
  LogMeasurement result;
  if (ReadLogUsage(log, budget_bytes, &result.usage)) {
    const uint64_t available = result.usage.disk_bytes + result.usage.free_bytes;
    result.limit_bytes = std::min(budget_bytes, (available - std::min(available, kLogDiskReserveBytes)) / 2);
    if (result.limit_bytes == budget_bytes || ReadLogUsage(log, result.limit_bytes, &result.usage))
      return result;
  }
  result.usage.first_within = UINT64_MAX;
  return result;
}

}  // namespace

uint64_t LogRetention::ChooseFirstKept(uint64_t unretained, uint64_t needed, uint64_t useful_bytes) {
  const bool is_enabled =
      self_->config.policy.log_retention_bytes != 0 && log_->log().table->usage != nullptr;
  if (!is_enabled || needed == 0 || needed >= unretained) {
    first_retained_ = UINT64_MAX;
    first_within_ = 0;
    is_exhausted_ = false;
    self_->rare_metrics.SetLogRetained(0);
    return unretained;
  }
  is_exhausted_ = first_within_ > needed;
  if (is_exhausted_ && !is_limit_useful_ && self_->now_ms() >= warn_after_ms_) {
    constexpr uint64_t kWarningIntervalMs = 60'000;
    warn_after_ms_ = self_->now_ms() + kWarningIntervalMs;
    Log(self_->logger, KW_LOG_WARN, "log_retention_exhausted",
        {{"needed_index", needed},
         {"limit_bytes", limit_bytes_},
         {"hint",
          limit_bytes_ == self_->config.policy.log_retention_bytes
              ? "the member that lags will receive a snapshot; raise [raft] log_retention_bytes to avoid that"
              : "the member that lags will receive a snapshot; free space on the log's disk to avoid that"}});
  }
  first_retained_ = std::clamp(first_within_, needed, unretained);
  MeasureLog(useful_bytes);
  return first_retained_;
}

void LogRetention::MeasureLog(uint64_t useful_bytes) {
  if (is_measuring_) return;
  is_measuring_ = true;
  const auto result = std::make_shared<LogMeasurement>();
  log_->executor()->Run(
      Lane::kRead,
      [result, log = log_->log(), budget = std::min(useful_bytes, self_->config.policy.log_retention_bytes)] {
        *result = MeasureAgainstBudget(log, budget);
      },
      [this, result, useful_bytes] {
        is_limit_useful_ = result->limit_bytes == useful_bytes;
        OnMeasured(result->usage, result->limit_bytes);
      });
}

void LogRetention::OnMeasured(const kw_log_usage& usage, uint64_t limit_bytes) {
  is_measuring_ = false;
  if (!is_active()) return;
  first_within_ = usage.first_within;
  limit_bytes_ = limit_bytes;
  self_->rare_metrics.SetLogRetained(usage.disk_bytes);
}

}  // namespace keyway::core
