// SPDX-License-Identifier: Apache-2.0
//
// SlowRequests keeps this member's most recent slow requests for its report. It belongs to the core thread.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <deque>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/base/caller.h"
#include "keyway/observer.h"

namespace keyway::core {

struct SlowRequest {
  uint16_t kind = 0;  // A KW_REQ_ or KW_OBSERVED_ constant.
  int32_t code = KW_OK;
  uint64_t wall_ns = 0;
  std::array<uint64_t, KW_AT_END> at_ns = {};
  std::string user, key;
};

// Passes the requests that an API plugin has ended by itself, such as logins, to the core thread. It has one mutex.
class PluginEndedRequests {
 public:
  void Add(const kw_observed& request) {
    if (request.at_ns[KW_AT_SUBMIT] == request.at_ns[KW_AT_ANSWER]) return;
    SlowRequest ended = {.kind = request.kind, .code = request.code};
    std::ranges::copy(request.at_ns, ended.at_ns.begin());
    ended.user = DisplayNameOf(request.caller);
    const std::lock_guard lock(mutex_);
    if (waiting_.size() < kWaitingMax) waiting_.push_back(std::move(ended));
  }
  std::vector<SlowRequest> Take() {
    const std::lock_guard lock(mutex_);
    return std::exchange(waiting_, {});
  }

 private:
  static constexpr size_t kWaitingMax = 1024;

  std::mutex mutex_;
  std::vector<SlowRequest> waiting_;
};

class SlowRequests {
 public:
  // `key` is the first key that the request named, if any.
  void Add(const kw_observed& request, std::string_view key, uint64_t wall_ns) {
    if (newest_first_.size() == kKeptMax) newest_first_.pop_back();
    SlowRequest& slow = newest_first_.emplace_front();
    slow.kind = request.kind;
    slow.code = request.code;
    slow.wall_ns = wall_ns;
    std::ranges::copy(request.at_ns, slow.at_ns.begin());
    slow.user = DisplayNameOf(request.caller);
    slow.key = key.substr(0, kKeyBytesMax);
  }
  [[nodiscard]] const std::deque<SlowRequest>& newest_first() const { return newest_first_; }

 private:
  static constexpr size_t kKeptMax = 32;
  static constexpr size_t kKeyBytesMax = 256;

  std::deque<SlowRequest> newest_first_;
};

}  // namespace keyway::core
