// SPDX-License-Identifier: Apache-2.0
//
// Proves that a copy equals its primary, or lists the differences. Nothing here changes a cluster.
#pragma once

#include <string>

#include "migrate/cluster.h"

namespace keyway::ctl::migrate {

// Compares the copy, at its current revision, with the primary at the same revision, and returns that revision.
//
// With a `verified_revision` of 0 it compares every key. Otherwise both are known to be equal at that revision, and it
// compares every later change. A copy that is ahead of a fenced primary passes, because it has all of its writes.
//
// It fails with DATA_LOSS and a list of the foreign writes, or with OUT_OF_RANGE if the copy has fallen behind a compaction.
absl::StatusOr<int64_t> VerifyCopy(Cluster* primary, Cluster* copy, int64_t verified_revision);

// The check for a second writer, which all commands share. It fails with DATA_LOSS if a cluster that was closed accepts
// writes, or if the copy has writes of its own. Any other error means that the clusters cannot be compared.
absl::Status CheckSingleWriter(Clusters* clusters, const Observation& seen, bool compares_every_key = false);

// Fails with OUT_OF_RANGE if a copy at `revision` can no longer catch up.
absl::Status CheckNotOvertaken(Cluster* primary, Cluster* copy, int64_t revision);
// Returns the OUT_OF_RANGE error of a copy that can no longer catch up from `revision`.
absl::Status ExplainOvertakenCopy(Cluster* primary, Cluster* copy, int64_t revision);

}  // namespace keyway::ctl::migrate
