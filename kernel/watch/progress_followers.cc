// SPDX-License-Identifier: Apache-2.0
#include "kernel/watch/progress_followers.h"

#include <algorithm>

namespace keyway::watch {

void ProgressFollowers::Add(std::span<const uint64_t> ids, int64_t revision, uint64_t now_ns) {
  if (ids.size() > kRequestWatchesMax) return;
  for (const uint64_t id : ids) {
    const Watch* const watch = registry_->Find(id);
    if (watch == nullptr || !watch->may_follow) continue;
    if (followers_.size() < kFollowersMax || followers_.contains(id)) {
      followers_[id] = {revision, now_ns + kFollowNs};
    }
  }
}

void ProgressFollowers::Notify(int64_t revision, uint64_t now_ns) {
  if (due_ns(revision) == 0 || now_ns < next_ns_) return;
  revision_ = revision;
  for (auto at = followers_.begin(); at != followers_.end();) {
    Watch* const watch = registry_->Find(at->first);
    if (watch == nullptr || now_ns >= at->second.end_ns) {
      at = followers_.erase(at);
      continue;
    }
    Follower& follower = (at++)->second;
    // An access policy pauses a watch by taking its credit. That watch must not learn that its keys are unchanged.
    if (watch->lagging || !watch->may_take()) continue;
    if (watch->next_revision > revision + 1) continue;  // It starts in the future.
    // A notification after an event of the same revision is useless, and would make the resume point inexact.
    if (follower.known_revision >= revision || watch->resume_point.IsAfter(revision)) continue;
    outbox_->Add(watch->sink, KW_WATCH_PROGRESS, watch->ctx, revision);
    watch->resume_point.MoveInto(revision, *watch, *source_);
    follower.known_revision = revision;
    next_ns_ = now_ns + std::max(kPauseNsMin, followers_.size() * kPauseNsPerFollower);
  }
}

}  // namespace keyway::watch
