// SPDX-License-Identifier: Apache-2.0
#include "timeline.h"

#include <cinttypes>
#include <cstdio>
#include <string>
#include <utility>

#include "client.h"

namespace keyway::kubeload {
namespace {

constexpr uint64_t kSecondNs = 1'000'000'000;
constexpr uint64_t kResponseWaitNs = 2 * kSecondNs;
constexpr uint64_t kLatencyStepUs = 100;

}  // namespace

Timeline::Second* Timeline::FindSecond(uint64_t time_ns) {
  const uint64_t number = (time_ns - start_ns_) / kSecondNs;
  if (number < printed_) return nullptr;
  if (number - printed_ >= seconds_.size()) seconds_.resize(number - printed_ + 1);
  return &seconds_[number - printed_];
}

void Timeline::PlanWrite(uint64_t planned_ns) {
  if (Second* const second = FindSecond(planned_ns)) ++second->unanswered;
}

void Timeline::AddFailures(uint64_t now_ns, uint64_t count) {
  if (count == 0) return;
  if (Second* const second = FindSecond(now_ns)) second->failed += count;
}

void Timeline::FinishWrite(uint64_t planned_ns, uint64_t latency_us) {
  const uint64_t number = (planned_ns - start_ns_) / kSecondNs;
  if (number < printed_) return;  // It was reported as unanswered.
  Second& second = seconds_[number - printed_];
  const uint64_t step = latency_us / kLatencyStepUs;
  if (step >= second.writes.size()) second.writes.resize(step + 1);
  ++second.writes[step];
  --second.unanswered;
}

void Timeline::FinishList(uint64_t planned_ns, uint64_t latency_us) {
  open_lists_.erase(open_lists_.find(planned_ns));
  list_us_ = std::max(list_us_, latency_us);
}

void Timeline::PrintFinished(uint64_t planned_until_ns) {
  while (!seconds_.empty()) {
    const uint64_t end_ns = start_ns_ + (printed_ + 1) * kSecondNs;
    if (planned_until_ns < end_ns + (seconds_.front().unanswered == 0 ? 0 : kResponseWaitNs)) return;
    PrintOldest();
  }
}

void Timeline::PrintRemaining() {
  while (!seconds_.empty()) PrintOldest();
}

void Timeline::PrintOldest() {
  const Second& second = seconds_.front();
  // Each pair is the longest latency of a step, and the number of writes in the step.
  std::string writes;
  for (size_t step = 0; step < second.writes.size(); ++step) {
    if (second.writes[step] == 0) continue;
    writes.append(writes.empty() ? "[" : ",[").append(std::to_string((step + 1) * kLatencyStepUs - 1));
    writes.append(",").append(std::to_string(second.writes[step])).append("]");
  }
  if (has_open_lists()) list_us_ = std::max(list_us_, (NowNs() - *open_lists_.begin()) / 1000);
  printf("{\"second\": %" PRIu64 ", \"writes\": [%s], \"unanswered\": %" PRIu64 ", \"failed\": %" PRIu64
         ", \"watch_lag_us\": %" PRIu64 ", \"list_us\": %" PRIu64 "}\n",
         printed_, writes.c_str(), second.unanswered, second.failed, std::exchange(watch_lag_us_, 0),
         std::exchange(list_us_, 0));
  fflush(stdout);
  seconds_.pop_front();
  ++printed_;
}

}  // namespace keyway::kubeload
