// SPDX-License-Identifier: Apache-2.0
//
// Describes the histories of a folder for a user who must choose one. Nothing here decides what is restored.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "backup/read/backup_catalog.h"

namespace keyway {

using HistoryList = std::vector<BackupHistory*>;

// Returns an indented line for each history, with what has been read of it. Each line starts with a line break.
std::string DescribeHistories(const BackupFolder& folder, const HistoryList& histories);

// Reads the origins and the sizes of the histories, and returns their lines and one that suggests the likely history.
// An empty start beside earlier data and its descendants are never suggested. If no history is likely, or the likely one
// may have begun empty, the last line says so instead. `members` is RestoreTarget::members.
std::string OfferHistories(BackupFolder* folder, const HistoryList& histories,
                           const std::set<std::string>& members);

// Returns a warning if the history began empty after one with data, or may have. Otherwise it returns an empty string.
std::string WarnOfEmptyStart(BackupFolder* folder, BackupHistory* history);

// Returns whether the origin of `history` is unknown, and nothing shows that it has the data of `earlier`. A new cluster
// records its origin only once all members have joined. Call BackupFolder::ReadOrigin() for `history` first.
bool MayHaveBegunEmptyAfter(const BackupFolder& folder, const BackupHistory& history,
                            const BackupHistory& earlier);

// Returns whether a revision jump links `later` to an unlabeled history of its cluster, as after a restore in release 0.4.
bool FollowsByJump(const BackupHistory& later, const BackupHistory& earlier);

// Returns whether force_new_cluster has started the history, and it has no other member.
bool IsForcedAlone(const BackupHistory& history);
size_t CountHistoryMembers(const BackupHistory& history);

}  // namespace keyway
