// SPDX-License-Identifier: Apache-2.0
//
// Logs why passwords and tokens were refused, with a rate limit.
#pragma once

#include <cstdint>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/base/clock.h"
#include "kernel/base/log.h"
#include "kernel/base/metrics.h"

namespace keyway {

// Any thread may call it; it has one mutex.
class RefusalLog {
 public:
  // Not owned. They outlive this object. Only the clock may be null, and the limit then never resets.
  struct Dependencies {
    Logger* logger = nullptr;
    Clock* maybe_clock = nullptr;
    MetricsRegistry* metrics = nullptr;
  };
  struct Refusal {
    std::string_view evidence;  // "password" or "token"
    std::string_view plugin, address, reason;
  };

  static constexpr size_t kLinesPerWindow = 10;
  static constexpr uint64_t kWindowNs = 10'000'000'000;

  explicit RefusalLog(const Dependencies& dependencies) : dependencies_(dependencies) {}

  // Writes a line, unless the current window is full or has the same reason for the same host.
  void Write(const Refusal& refusal);
  // Counts a refusal that no authenticator has counted.
  void Count(std::string_view evidence) const;
  // Counts evidence about which the plugin could not decide.
  void CountFailure(std::string_view plugin, bool is_timeout) const;

 private:
  const Dependencies dependencies_;
  std::mutex mutex_;
  uint64_t window_end_ns_ = 0;
  std::vector<std::string> written_;  // The host and reason of each line of this window.
  uint64_t suppressed_ = 0;           // Since the last line.
};

}  // namespace keyway
