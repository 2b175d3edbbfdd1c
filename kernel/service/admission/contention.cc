// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/admission/contention.h"

#include <utility>

#include "kernel/service/admission/fair_queue.h"
#include "kernel/service/admission/fair_tuning.h"

namespace keyway::core {

void ContentionDetector::BeginTurn(uint64_t now_ms) {
  EndBurst();
  now_ms_ = now_ms;
  if (now_ms < period_end_ms_) return;
  size_t light_cost = 0;
  for (const Burst& burst : std::exchange(light_bursts_, {})) {
    if (!heavy_until_ms_.contains(burst.connection)) light_cost += burst.cost;
  }
  if (light_cost != 0 && light_cost * kLightLoadPart <= period_cost_) {
    contended_until_ms_ = now_ms + kContentionHoldMs;
  }
  absl::erase_if(heavy_until_ms_, [now_ms](const auto& heavy) { return heavy.second <= now_ms; });
  period_cost_ = 0;
  period_end_ms_ = now_ms + kContentionPeriodMs;
}

void ContentionDetector::AddRequest(const kw_caller& caller, size_t cost, bool is_loaded) {
  const uint64_t connection = HashConnection(caller);
  if (connection != burst_.connection) EndBurst();
  if (burst_.cost <= kSmallKeysMax && burst_.cost + cost > kSmallKeysMax) {
    heavy_until_ms_[connection] = now_ms_ + kHeavyMemoryMs;
  }
  burst_ = {connection, burst_.cost + cost, is_loaded};
  period_cost_ += cost;
}

void ContentionDetector::EndBurst() {
  const Burst burst = std::exchange(burst_, {});
  if (burst.is_loaded && !heavy_until_ms_.contains(burst.connection)) light_bursts_.push_back(burst);
}

bool ContentionDetector::IsHeavy(const kw_caller& caller) const {
  return heavy_until_ms_.contains(HashConnection(caller));
}

}  // namespace keyway::core
