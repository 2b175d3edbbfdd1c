// SPDX-License-Identifier: Apache-2.0
//
// AutoCompaction: compactions that nobody asks for. What is kept is the history of a time, or a number of revisions. Every
// member remembers which revision was when, the leader proposes.
// Source: etcd, server/etcdserver/api/v3compactor (--auto-compaction-mode, --auto-compaction-retention).
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>

#include "kernel/api/kernel.h"

namespace keyway::core {

class AutoCompaction {
 public:
  explicit AutoCompaction(const Kernel& kernel) : kernel_(kernel) {}

  void Tick();

 private:
  // The revision up to which the history may go now; 0: none.
  int64_t Due(uint64_t now_ms) const;

  // Starts a new schedule if the retention has changed.
  void FollowOptions();

  Kernel kernel_;
  uint64_t history_kept_ms_ = 0, revisions_kept_ = 0;  // The retention of the current schedule.
  uint64_t look_every_ms_ = 0;     // 0: never.
  std::deque<int64_t> revisions_;  // At the last looks, the oldest first.
  uint64_t looked_ms_ = 0;         // 0: not yet.
  uint64_t compacted_ms_ = 0, wait_ms_ = 0;
  int64_t compacted_ = 0;  // Proposed last.
};

}  // namespace keyway::core
