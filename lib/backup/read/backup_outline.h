// SPDX-License-Identifier: Apache-2.0
//
// Tells whether one backup file can replace another. It reads only a few pages of each, so the files may be large or remote.
#pragma once

#include <cstdint>
#include <set>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backup/read/backup_file.h"
#include "keyway/history.h"

namespace keyway {

struct BackupOutline {
  int64_t revision = 0;
  bool is_empty = false;  // It is a full backup in which no key exists at the end.
  HistoryRecord history;  // Backups of etcd, and those from before cluster version 6, have none.
  std::set<std::string> member_ids;
};

// These two also accept a file from BackupFile::OpenUnverified().
HistoryRecord ReadBackupHistory(const BackupFile& file);
absl::StatusOr<BackupOutline> ReadBackupOutline(const BackupFile& file);

// Succeeds if `fresh` has the state of `old`, or a later state that arose from it. The message calls the old backup "it".
absl::Status CheckSupersedes(const BackupOutline& fresh, const BackupOutline& old);

}  // namespace keyway
