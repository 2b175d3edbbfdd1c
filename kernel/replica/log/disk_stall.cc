// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/log/disk_stall.h"

#include <algorithm>
#include <utility>

namespace keyway::core {
namespace {

constexpr uint64_t kRememberedMs = 60'000;
constexpr uint64_t kStoreTimes = 4;  // The patience with the log.

}  // namespace

uint64_t DiskStall::Check(const Look& look, uint64_t now_ms) {
  const uint64_t log_ms = CheckLog(look, now_ms);
  return std::max(log_ms, CheckStore(look, now_ms));
}

uint64_t DiskStall::CheckStore(const Look& look, uint64_t now_ms) {
  const bool has_moved = std::exchange(stored_, look.stored) != look.stored;
  if (has_moved || !look.is_leader || !look.waits_for_store) stored_ms_ = now_ms;
  if (look.waits_for_store) store_waited_ms_ = now_ms;
  if (now_ms >= store_waited_ms_ + kRememberedMs) store_limit_ms_ = 0;
  const uint64_t limit_ms = std::max(store_limit_ms_, kStoreTimes * patience_ms_);
  if (!look.can_be_spared || now_ms - stored_ms_ < limit_ms) return 0;
  store_limit_ms_ = 2 * limit_ms;
  return now_ms - std::exchange(stored_ms_, now_ms);
}

uint64_t DiskStall::CheckLog(const Look& look, uint64_t now_ms) {
  // It was proposed after the mark. Of no use if nobody could be elected without us.
  const bool is_ahead = look.match > std::max(mark_index_, look.durable) && look.can_be_spared;
  const uint64_t others_ms = is_ahead ? now_ms - mark_ms_ : UINT64_MAX;
  if (look.match > mark_index_ || look.last == mark_index_) {
    mark_index_ = look.last;
    mark_ms_ = now_ms;
  }
  if (!look.is_leader || look.durable == look.last || look.durable != durable_) {
    durable_ = look.durable;
    since_ms_ = now_ms;
    others_ms_ = others_ms;
    return 0;
  }
  others_ms_ = std::min(others_ms_, others_ms);
  if (left_ms_ == 0 || now_ms >= left_ms_ + kRememberedMs) limit_ms_ = patience_ms_;
  const uint64_t stalled_ms = now_ms - since_ms_;
  const bool is_slower = stalled_ms / 2 >= others_ms_;
  if (!is_slower || stalled_ms < limit_ms_) return 0;
  left_ms_ = since_ms_ = now_ms;
  limit_ms_ *= 2;
  return stalled_ms;
}

}  // namespace keyway::core
