// SPDX-License-Identifier: Apache-2.0
//
// A cluster that `snapshot restore --prefix` creates has a history without ancestors. The field `voters` of its first fork
// holds the IDs of the source's members and histories. The names of the source's backups carry those IDs, so the copy and
// its descendants can recognize the source's backup destination. The field also holds a mark for each prefix that was
// closed when it was copied, by which `prefix purge` recognizes a complete copy.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "keyway/history.h"

namespace keyway {

inline bool IsPrefixCopy(const HistoryRecord& history) {
  return !history.empty() && history.front().kind == ForkKind::kRestore && !history.front().voters.empty();
}

// Returns whether `id` is that of a member or a history of the cluster from which the prefixes were copied.
inline bool IsOfCopiedCluster(const HistoryRecord& history, uint64_t id) {
  return IsPrefixCopy(history) && std::ranges::binary_search(history.front().voters, id);
}

// Stored histories depend on the result, so it must not change.
constexpr uint64_t MarkCopiedPrefix(std::string_view prefix, int64_t closing_revision) {
  uint64_t mark = MixHistoryId({static_cast<uint64_t>(closing_revision)});
  for (const char byte : prefix) mark = MixHistoryId({mark, static_cast<uint8_t>(byte)});
  return mark;
}

// Returns whether the cluster began with all keys that `prefix` had in the source after it was closed at that revision.
inline bool HasCopiedPrefix(const HistoryRecord& history, std::string_view prefix, int64_t closing_revision) {
  return IsOfCopiedCluster(history, MarkCopiedPrefix(prefix, closing_revision));
}

}  // namespace keyway
