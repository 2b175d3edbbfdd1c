// SPDX-License-Identifier: Apache-2.0
#include "host/policy/auto_compaction.h"

#include <algorithm>
#include <utility>

namespace keyway::core {
namespace {

constexpr uint64_t kHourMs = 3'600'000;
constexpr uint64_t kLookAtRevisionsMs = 300'000;

// A time is looked at ten times as often as it passes, and once it has passed compacted every hour at least.
uint64_t CompactEveryMs(const CoreConfig& config) { return std::min(config.history_kept_ms, kHourMs); }

uint64_t LookEveryMs(const CoreConfig& config) {
  if (config.revisions_kept != 0) return kLookAtRevisionsMs;
  return config.history_kept_ms == 0 ? 0 : std::max<uint64_t>(CompactEveryMs(config) / 10, 1);
}

}  // namespace

// The old samples were taken at another interval, so they could make a compaction remove too much.
void AutoCompaction::FollowOptions() {
  const CoreConfig& config = kernel_.config();
  if (config.history_kept_ms == history_kept_ms_ && config.revisions_kept == revisions_kept_) return;
  history_kept_ms_ = wait_ms_ = config.history_kept_ms;
  revisions_kept_ = config.revisions_kept;
  look_every_ms_ = LookEveryMs(config);
  revisions_.clear();
  looked_ms_ = 0;
  compacted_ = 0;
}

int64_t AutoCompaction::Due(uint64_t now_ms) const {
  const mvcc::Mvcc& mvcc = kernel_.keys();
  const uint64_t kept = kernel_.config().revisions_kept;
  int64_t revision = 0;
  if (kept == 0) {
    revision = revisions_.front();
  } else if (static_cast<uint64_t>(mvcc.revision()) > kept) {
    revision = mvcc.revision() - static_cast<int64_t>(kept);
  }
  const bool is_lost = compacted_ > mvcc.compact_revision();  // Another leader came.
  const bool is_early = now_ms < compacted_ms_ + wait_ms_ || revision == compacted_;
  return is_early && !is_lost ? 0 : revision;
}

void AutoCompaction::Tick() {
  FollowOptions();
  const uint64_t now_ms = std::max<uint64_t>(kernel_.now_ms(), 1);
  if (look_every_ms_ == 0 || kernel_.is_partial()) return;
  if (looked_ms_ != 0 && now_ms < looked_ms_ + look_every_ms_) return;
  if (looked_ms_ == 0) compacted_ms_ = now_ms;
  const bool is_first = std::exchange(looked_ms_, now_ms) == 0;
  const int64_t revision = is_first || !kernel_.is_leader() ? 0 : Due(now_ms);
  if (revision > kernel_.keys().compact_revision()) {
    Log(kernel_.logger(), KW_LOG_INFO, "auto_compaction", {{"revision", revision}});
    kernel_.ProposeCompaction(revision);
    compacted_ = revision;
    compacted_ms_ = now_ms;
    wait_ms_ = CompactEveryMs(kernel_.config());
  }
  revisions_.push_back(kernel_.keys().revision());
  if (revisions_.size() > kernel_.config().history_kept_ms / look_every_ms_ + 1) revisions_.pop_front();
}

}  // namespace keyway::core
