// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/admission/contention.h"

#include <algorithm>
#include <utility>

#include "kernel/service/admission/fair_queue.h"
#include "kernel/service/admission/fair_tuning.h"

namespace keyway::core {

void ContentionDetector::BeginTurn(uint64_t now_ms) {
  EndBurst();
  now_ms_ = now_ms;
  if (now_ms >= period_end_ms_) EndPeriod();
}

void ContentionDetector::EndPeriod() {
  uint64_t cost = 0;
  uint64_t squares = 0;
  for (const Burst& burst : loaded_bursts_) {
    cost += burst.cost;
    squares += uint64_t{burst.cost} * burst.cost;
  }
  uint64_t light_cost = 0;
  for (const Burst& burst : loaded_bursts_) {
    const uint64_t typical_burst = squares / cost;  // The mean, weighted by cost.
    if (GetLargestBurst(burst.connection) * kLightRatio <= typical_burst) light_cost += burst.cost;
  }
  if (light_cost != 0 && light_cost * kLightRatio <= cost) contended_until_ms_ = now_ms_ + kContentionHoldMs;
  loaded_bursts_.clear();
  period_end_ms_ = now_ms_ + kContentionPeriodMs;
  if (now_ms_ < forget_ms_) return;
  largest_bursts_[1] = std::exchange(largest_bursts_[0], {});
  forget_ms_ = now_ms_ + kBurstMemoryMs;
}

void ContentionDetector::AddRequest(const kw_caller& caller, size_t cost, bool is_loaded) {
  const uint64_t connection = HashConnection(caller);
  if (connection != burst_.connection) EndBurst();
  burst_ = {connection, burst_.cost + cost, is_loaded};
}

void ContentionDetector::EndBurst() {
  const Burst burst = std::exchange(burst_, {});
  if (burst.cost == 0) return;
  size_t& largest = largest_bursts_[0][burst.connection];
  largest = std::max(largest, burst.cost);
  if (burst.is_loaded) loaded_bursts_.push_back(burst);
}

size_t ContentionDetector::GetLargestBurst(uint64_t connection) const {
  size_t largest = connection == burst_.connection ? burst_.cost : 0;
  for (const auto& bursts : largest_bursts_) {
    if (const auto found = bursts.find(connection); found != bursts.end())
      largest = std::max(largest, found->second);
  }
  return largest;
}

bool ContentionDetector::IsHeavy(const kw_caller& caller) const {
  return GetLargestBurst(HashConnection(caller)) > kSmallKeysMax;
}

}  // namespace keyway::core
