// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/self.h"

#include <utility>

#include "kernel/base/check.h"
#include "kernel/replica/peers/peer_wire.h"

namespace keyway::core {

Self::Self(CoreConfig told, Logger* logger, MetricsRegistry* registry)
    : config_(std::move(told)),
      logger(logger),
      metrics(registry),
      rare_metrics(registry),
      random(config.random_seed),
      public_random(random()),
      start((random() & kStartMax) | 1),
      background(std::make_unique<BackgroundBudget>(&now_ns, registry)) {
  SetLiveOptions(config);
}

void Self::SetLiveOptions(const LiveOptions& options) {
  static_cast<LiveOptions&>(config_) = options;
  if (config_.revisions_kept != 0) config_.history_kept_ms = 0;
  Set(metrics.db.quota_bytes, static_cast<int64_t>(options.quota_bytes));
  std::atomic_ref<uint64_t>(node.request_bytes_max).store(options.request_bytes_max, std::memory_order_relaxed);
}

void Self::Fail(std::string message, FailureReason reason) {
  if (failed()) return;
  Suspend(std::move(message), reason);
  Log(logger, KW_LOG_ERROR, "node_failed", {{"reason", failure_}});
}

void Self::Suspend(std::string message, FailureReason reason) {
  KW_CHECK(!message.empty());
  if (failed()) return;
  failure_ = std::move(message);
  failure_reason_ = reason;
}

std::string ExplainTooNew(std::string_view subject, uint64_t cluster_version, uint32_t supported) {
  return std::string(subject) + " has cluster version " + std::to_string(cluster_version) +
         ", but this release supports up to version " + std::to_string(supported) +
         ". No data was changed. Upgrade Keyway on this member";
}

void Self::End() {
  if (!failed()) failure_ = "stopped";
}

}  // namespace keyway::core
