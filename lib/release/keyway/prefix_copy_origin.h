// SPDX-License-Identifier: Apache-2.0
//
// A cluster that `snapshot restore --prefix` creates has a history without ancestors. The field `voters` of its first fork
// holds the IDs of the source's members and histories. The names of the source's backups carry those IDs, so the copy and
// its descendants can recognize the source's backup destination.
#pragma once

#include <algorithm>
#include <cstdint>

#include "keyway/history.h"

namespace keyway {

inline bool IsPrefixCopy(const HistoryRecord& history) {
  return !history.empty() && history.front().kind == ForkKind::kRestore && !history.front().voters.empty();
}

// Returns whether `id` is that of a member or a history of the cluster from which the prefixes were copied.
inline bool IsOfCopiedCluster(const HistoryRecord& history, uint64_t id) {
  return IsPrefixCopy(history) && std::ranges::binary_search(history.front().voters, id);
}

}  // namespace keyway
