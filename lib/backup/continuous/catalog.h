// SPDX-License-Identifier: Apache-2.0
//
// Finds the chains of a destination in one listing. A chain is a full backup and the steps that follow it. It belongs to
// one history, because each step names the random ID of its predecessor.
//
// Chains are independent of each other. While the full backup of the next chain is being taken, the previous chain goes
// on, so they overlap. If a chain ends below the next one's first revision, there is a gap, or a new history has begun.
// An idle cluster adds no step, so the end of a chain can be much older than the last time at which it was current.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "backup/continuous/names.h"
#include "backup/place.h"

namespace keyway::continuous {

struct Chain {
  uint64_t cluster = 0, id = 0;
  // It is absent if only release 0.4 has written the chain.
  std::optional<ChainLabel> label;
  BranchMark mark;  // The latest one, or zeros.
  // It is absent if the full backup is missing or has the wrong size. Then nothing of the chain can be restored.
  std::optional<BaseName> base;
  // The fewest files that lead from the base to the newest reachable step. Each starts where the one before it ends.
  std::vector<SegmentName> segments;
  // The other segments: merged ones, those of a deposed leader, and those behind a missing file.
  std::vector<SegmentName> unused;
  // The unused segments in which another path ends. Only their contents tell a repeated upload from a fork, so `segments`
  // stand for the whole chain only after Diverges() has cleared each of these.
  std::vector<SegmentName> side_ends;
  // The files that do not have the size that their name states.
  std::vector<std::string> damaged;
  // If the destination shows that the chain was longer, or its base is unusable: which file is missing or truncated.
  std::string fault;
  // The latest time in any name of the chain, even behind a fault.
  int64_t newest_time_ms = 0;

  // Returns 0 if the history is unknown.
  [[nodiscard]] uint64_t history() const { return label ? label->history : 0; }
  // The last restorable state. Both need a `base`.
  [[nodiscard]] int64_t end_time_ms() const {
    return segments.empty() ? base->time_ms : segments.back().time_ms;
  }
  [[nodiscard]] int64_t end_revision() const {
    return segments.empty() ? base->revision : segments.back().revision;
  }
};

// Returns the chains of all clusters, in the order of `newest_time_ms`. Other files are ignored, and so is a label
// without any other file.
std::vector<Chain> FindChains(const std::vector<BackupPlace::File>& files);

// Returns the chain with the path that leads to one of its `side_ends`.
Chain FollowSidePath(Chain chain, const SegmentName& end);

// Checks the invariants of a path: each file starts at the step with which the previous one ends, and neither the revision
// nor the log index falls. A violation gives INTERNAL.
absl::Status CheckPath(std::span<const SegmentName> path);

}  // namespace keyway::continuous
