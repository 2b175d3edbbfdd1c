// SPDX-License-Identifier: Apache-2.0
#include "host/auth/refusal_log.h"

#include <algorithm>
#include <atomic>
#include <utility>

namespace keyway {

void RefusalLog::Write(const Refusal& refusal) {
  std::string key(refusal.address.substr(0, refusal.address.rfind(':')));
  key.append(" ").append(refusal.reason);
  const uint64_t now_ns = dependencies_.maybe_clock == nullptr ? 0 : dependencies_.maybe_clock->MonoNs();
  uint64_t suppressed = 0;
  {
    const std::lock_guard lock(mutex_);
    if (now_ns >= window_end_ns_) {
      window_end_ns_ = now_ns + kWindowNs;
      written_.clear();
    }
    if (written_.size() == kLinesPerWindow || std::ranges::find(written_, key) != written_.end()) {
      ++suppressed_;
      return;
    }
    written_.push_back(std::move(key));
    suppressed = std::exchange(suppressed_, 0);
  }
  Log(dependencies_.logger, KW_LOG_WARN, "authentication_refused",
      {{"evidence", refusal.evidence},
       {"plugin", refusal.plugin},
       {"address", refusal.address},
       {"reason", refusal.reason},
       {"suppressed", suppressed}});
}

void RefusalLog::Count(std::string_view evidence) const {
  uint64_t* const cell = dependencies_.metrics->Counter(
      "keyway_auth_refusals_total", "Passwords, tokens and certificates that an authenticator refused.",
      {{"role", "client"}, {"reason", std::string(evidence)}});
  std::atomic_ref(*cell).fetch_add(1, std::memory_order_relaxed);
}

void RefusalLog::CountFailure(std::string_view plugin, bool is_timeout) const {
  uint64_t* const cell = dependencies_.metrics->Counter(
      "keyway_auth_failures_total", "Authentications that failed because a plugin could not decide in time.",
      {{"plugin", std::string(plugin)}, {"reason", is_timeout ? "timeout" : "error"}});
  std::atomic_ref(*cell).fetch_add(1, std::memory_order_relaxed);
  if (dependencies_.maybe_clock == nullptr) return;
  // These tell doctor in one scrape whether the failures go on.
  constexpr uint64_t kPauseSecondsMax = 15;
  const MetricLabels labels = {{"plugin", std::string(plugin)}};
  const std::atomic_ref last_s(*dependencies_.metrics->Gauge(
      "keyway_auth_last_failure_timestamp_seconds",
      "Time at which a plugin last could not decide an authentication.", labels));
  const std::atomic_ref streak(*dependencies_.metrics->Gauge(
      "keyway_auth_last_failure_streak",
      "Authentications that a plugin could not decide, since the last 15 seconds without one.", labels));
  const uint64_t now_s = dependencies_.maybe_clock->WallNs() / 1'000'000'000;
  if (now_s - last_s.exchange(now_s) > kPauseSecondsMax) streak.store(0);
  streak.fetch_add(1);
}

}  // namespace keyway
