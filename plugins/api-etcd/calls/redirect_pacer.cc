// SPDX-License-Identifier: Apache-2.0
#include "calls/redirect_pacer.h"

#include <algorithm>

#include "absl/hash/hash.h"

namespace keyway::api_etcd {
namespace {

constexpr uint64_t kUndelayedAgeNs = 250'000'000;
constexpr uint64_t kAgePerDelay = 8;
constexpr uint64_t kRedirectDelayNsMax = 14'000'000'000;  // etcd lets a read wait at most this long.
// A client sends its remaining time, so the deadlines of its attempts differ by the jitter of the network.
constexpr uint64_t kDeadlineStepNs = 100'000'000;
constexpr size_t kPacedRequestsMax = 1 << 16;

size_t HashAttempt(const RedirectPacer::Attempt& attempt) {
  return absl::HashOf(attempt.address, attempt.path, attempt.message, attempt.deadline_ns / kDeadlineStepNs);
}

}  // namespace

uint64_t RedirectPacer::RecordRefusal(const Attempt& attempt, uint64_t now_ns) {
  const size_t key = HashAttempt(attempt);
  const std::lock_guard lock(mutex_);
  if (now_ns >= next_sweep_ns_) {
    std::erase_if(requests_, [now_ns](const auto& item) { return item.second.forgotten_ns <= now_ns; });
    next_sweep_ns_ = now_ns + kUndelayedAgeNs;
  }
  // A request that cannot be recorded may be a repeated one.
  if (requests_.size() >= kPacedRequestsMax && !requests_.contains(key)) return kUndelayedAgeNs;
  Request& request = requests_[key];
  if (request.forgotten_ns <= now_ns) request.first_refused_ns = now_ns;
  // The times of different threads may arrive out of order.
  const uint64_t age_ns = now_ns - std::min(now_ns, request.first_refused_ns);
  const uint64_t delay_ns =
      age_ns < kUndelayedAgeNs ? 0 : std::min(age_ns / kAgePerDelay, kRedirectDelayNsMax);
  // After a lost quorum, the other members delay the request too before it returns.
  request.forgotten_ns = now_ns + kUndelayedAgeNs + std::min(age_ns, kAgePerDelay * kRedirectDelayNsMax);
  request.is_delayed = delay_ns != 0;
  return delay_ns;
}

bool RedirectPacer::KeepsReturning(const Attempt& attempt, uint64_t now_ns) {
  const std::lock_guard lock(mutex_);
  const auto found = requests_.find(HashAttempt(attempt));
  return found != requests_.end() && found->second.is_delayed && now_ns < found->second.forgotten_ns;
}

void RedirectPacer::ExpectReturn(const Attempt& attempt, uint64_t now_ns) {
  constexpr uint64_t kExpectedNs = 2'000'000'000;
  const size_t key = HashAttempt(attempt);
  const std::lock_guard lock(mutex_);
  if (requests_.size() >= kPacedRequestsMax && !requests_.contains(key)) return;
  requests_[key] = {.first_refused_ns = now_ns - std::min(now_ns, kUndelayedAgeNs),
                    .forgotten_ns = now_ns + kExpectedNs,
                    .is_delayed = true};
}

}  // namespace keyway::api_etcd
