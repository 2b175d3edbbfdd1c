// SPDX-License-Identifier: Apache-2.0
//
// Decides from file names alone which segments to merge and which chains to delete.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "backup/continuous/catalog.h"

namespace keyway::backup {

// Returns groups of consecutive files of `path` that should each become one file. A group has 16 small files with
// similar numbers of steps, so a byte is rewritten only a few times.
std::vector<std::span<const continuous::SegmentName>> PlanMerges(
    std::span<const continuous::SegmentName> path);

// Returns whether every time from `cutoff_ms` on can be restored without `chain`, which is one of `chains`.
bool IsExpired(const continuous::Chain& chain, std::span<const continuous::Chain> chains, int64_t cutoff_ms);

// Returns the chain's files in an order of deletion that leaves a valid, shorter chain after each file. A file with the
// wrong size may not be Keyway's, and is left out.
std::vector<std::string> ListForDeletion(const continuous::Chain& chain);

}  // namespace keyway::backup
