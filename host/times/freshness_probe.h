// SPDX-License-Identifier: Apache-2.0
//
// FreshnessProbe finds the last moment at which a member is certain to have had all committed entries. A slow link also
// delays the news of a backlog, so only a round trip proves that. The member asks for a read index from time to time. Once
// it has applied that index, it has everything that was committed before it asked. The class belongs to the core thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>

namespace keyway::times {

class FreshnessProbe {
 public:
  // The contexts count up from `first_context`, and must differ from those of other callers of Raft::ReadIndex().
  explicit FreshnessProbe(uint64_t first_context) : next_context_(first_context) {}

  // Returns the context of a new request.
  uint64_t RecordRequest(uint64_t now_us) {
    if (asked_.size() == kProbesMax) asked_.pop_front();
    asked_.push_back({.context = next_context_, .asked_us = now_us});
    return next_context_++;
  }

  void RecordAnswer(uint64_t context, uint64_t index) {
    if (asked_.empty() || context - asked_.front().context >= asked_.size()) return;
    while (asked_.front().context != context) asked_.pop_front();
    // A former leader's index may never be committed.
    while (!answered_.empty() && answered_.back().index > index) answered_.pop_back();
    // Dropping a probe only makes the result earlier than it could be.
    if (answered_.size() == kProbesMax) {
      for (size_t i = 0; i < kProbesMax / 2; ++i) answered_[i] = answered_[2 * i];
      answered_.resize(kProbesMax / 2);
    }
    answered_.push_back({.context = context, .asked_us = asked_.front().asked_us, .index = index});
    asked_.pop_front();
  }

  // Returns that moment for a member with this applied index, or 0 if there is none yet.
  uint64_t FindConfirmedTime(uint64_t applied_index) {
    for (; !answered_.empty() && answered_.front().index <= applied_index; answered_.pop_front()) {
      confirmed_us_ = answered_.front().asked_us;
    }
    return confirmed_us_;
  }

 private:
  static constexpr size_t kProbesMax = 1024;
  struct Probe {
    uint64_t context = 0, asked_us = 0, index = 0;
  };

  std::deque<Probe> asked_, answered_;
  uint64_t next_context_;
  uint64_t confirmed_us_ = 0;
};

}  // namespace keyway::times
