// SPDX-License-Identifier: Apache-2.0
//
// Notifies watches of each new revision for a short time after their client has requested progress.
//
// Kubernetes holds a consistent read until its watch has reached the store's revision, and requests progress at most every
// 100 ms. These notifications fill that gap. They do not depend on seeing the read, which may have gone to another member.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

#include "absl/container/btree_map.h"
#include "kernel/watch/change_source.h"
#include "kernel/watch/event_store.h"
#include "kernel/watch/watch_registry.h"

namespace keyway::watch {

class ProgressFollowers {
 public:
  // After this period, Kubernetes' own timer has expired, so its next waiting read requests progress at once.
  static constexpr uint64_t kFollowNs = 120'000'000;
  // Each notification costs an API server about 0.2 ms of CPU time, so there is a pause between two rounds. It grows with
  // the size of a round, which limits a member to 20,000 notifications a second.
  static constexpr uint64_t kPauseNsMin = 5'000'000, kPauseNsPerFollower = 50'000;
  // Kubernetes has one watch on each stream. A stream with many watches would lengthen the pause for all others.
  static constexpr size_t kRequestWatchesMax = 4, kFollowersMax = 1024;

  // The dependencies are not owned, and must outlive this object.
  ProgressFollowers(const ChangeSource* source, const WatchRegistry* registry, Outbox* outbox)
      : source_(source), registry_(registry), outbox_(outbox) {}

  // Starts or extends the period of those watches that have KW_WATCH_FOLLOWS_PROGRESS. Their request is answered at
  // `revision` or later, if at all.
  void Add(std::span<const uint64_t> ids, int64_t revision, uint64_t now_ns);
  // Every synced watch must have been given all events up to `revision`.
  void Notify(int64_t revision, uint64_t now_ns);
  // Returns when Notify() should be called with this revision, or 0 if it need not be.
  [[nodiscard]] uint64_t due_ns(int64_t revision) const {
    return followers_.empty() || revision == revision_ ? 0 : next_ns_;
  }

 private:
  struct Follower {
    int64_t known_revision = 0;
    uint64_t end_ns = 0;
  };

  const ChangeSource* const source_;
  const WatchRegistry* const registry_;
  Outbox* const outbox_;
  absl::btree_map<uint64_t, Follower> followers_;  // By watch ID.
  int64_t revision_ = 0;                           // The last round announced this revision.
  uint64_t next_ns_ = 1;                           // The next round starts no earlier.
};

}  // namespace keyway::watch
