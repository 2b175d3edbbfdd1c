// SPDX-License-Identifier: Apache-2.0
//
// Helpers for the log lines of the transports.
#pragma once

#include <charconv>
#include <cstdint>
#include <string>
#include <utility>

namespace keyway::peer_transport {

// Limits a line that an unauthenticated peer can cause to one in each interval, and counts the others.
class Muffler {
 public:
  static constexpr uint64_t kIntervalNs = 10'000'000'000;

  bool Allow(uint64_t now_ns) {
    if (next_ns_ != 0 && now_ns < next_ns_) {
      ++suppressed_;
      return false;
    }
    next_ns_ = now_ns + kIntervalNs;
    return true;
  }
  uint64_t TakeSuppressed() { return std::exchange(suppressed_, 0); }

 private:
  uint64_t next_ns_ = 0;
  uint64_t suppressed_ = 0;
};

// Formats a member ID as etcd does.
inline std::string Hex(uint64_t id) {
  char text[16];
  return {text, std::to_chars(text, text + sizeof text, id, 16).ptr};
}

}  // namespace keyway::peer_transport
