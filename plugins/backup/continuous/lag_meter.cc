// SPDX-License-Identifier: Apache-2.0
#include "lag_meter.h"

#include <algorithm>

namespace keyway::backup {

void LagMeter::NoteApplied(uint64_t raft_index, int64_t revision, int64_t now_ms, bool is_uploader) {
  constexpr size_t kSamplesMax = 4096;
  const std::lock_guard lock(mutex_);
  const int64_t since_ms = now_ms_ == 0 ? now_ms : now_ms_;
  if (raft_index > std::max(applied_index_, saved_index_)) {
    if (unsaved_.size() < kSamplesMax) unsaved_.push_back({.since_ms = since_ms});
    unsaved_.back().raft_index = raft_index;
  }
  applied_index_ = raft_index;
  revision_ = revision;
  now_ms_ = now_ms;
  is_uploader_ = is_uploader;
  Publish();
}

void LagMeter::NoteSaved(uint64_t raft_index, int64_t revision) {
  const std::lock_guard lock(mutex_);
  saved_index_ = raft_index;
  saved_revision_ = revision;
  while (!unsaved_.empty() && unsaved_.front().raft_index <= raft_index) unsaved_.pop_front();
  Publish();
}

void LagMeter::NoteLost() {
  const std::lock_guard lock(mutex_);
  saved_revision_ = 0;
  if (unsaved_.empty()) unsaved_.push_back({applied_index_, now_ms_});
  Publish();
}

void LagMeter::Adopt(int64_t saved_revision, int64_t unsaved_since_ms) {
  const std::lock_guard lock(mutex_);
  saved_revision_ = saved_revision;
  unsaved_ = {Sample{applied_index_, unsaved_since_ms}};
  Publish();
}

bool LagMeter::HasUnsavedRevisions() {
  const std::lock_guard lock(mutex_);
  return revision_ > saved_revision_;
}

void LagMeter::SetUnattended(bool is_unattended) {
  const std::lock_guard lock(mutex_);
  is_unattended_ = is_unattended;
  Publish();
}

void LagMeter::Publish() const {
  const auto if_uploader = [this](int64_t lag) {
    return (is_uploader_ || is_unattended_) && lag > 0 ? static_cast<uint64_t>(lag) : 0;
  };
  metrics_.unattended.Set(is_unattended_ ? 1 : 0);
  metrics_.uploader.Set(is_uploader_ ? 1 : 0);
  metrics_.unsaved_seconds.Set(
      if_uploader(unsaved_.empty() ? 0 : (now_ms_ - unsaved_.front().since_ms) / 1000));
  metrics_.unsaved_revisions.Set(if_uploader(revision_ - saved_revision_));
  metrics_.saved_revision.Set(static_cast<uint64_t>(saved_revision_));
  metrics_.saved_index.Set(saved_index_);
}

}  // namespace keyway::backup
