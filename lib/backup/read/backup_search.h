// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "backup/read/backup_catalog.h"
#include "backup/read/backup_state.h"
#include "backup/read/chain_choice.h"

namespace keyway {

// The state that a restore or a rewind reads. It must not be moved, because `state` points into `folder`.
struct FoundBackup {
  bool is_folder = false;  // Otherwise the files were named one by one.
  BackupFolder folder;
  std::unique_ptr<BackupState> state;
  const BackupChain* maybe_chain = nullptr;  // It is null for named files.
  std::vector<std::string> notes;

  // Each returns 0 if the names of the files do not tell.
  [[nodiscard]] uint64_t GetCluster() const { return maybe_chain == nullptr ? 0 : maybe_chain->cluster; }
  [[nodiscard]] uint64_t GetHistory() const { return GetCluster() == 0 ? 0 : maybe_chain->history; }
  void PrintNotes() const;
};

// Selects what to restore. `sources` is one folder, or a full backup and its incremental backups or segments. Finds the
// target's state there, and verifies all files that lead to it. Named files are taken whatever their history is.
absl::Status FindBackup(const std::vector<std::string>& sources, const RestoreTarget& target,
                        const BackupOptions& options, FoundBackup* out);

// Reads a chain as a restore does, and shortens it to what can be restored. A manual chain gets its revisions and members.
void VerifyChain(BackupFolder* folder, BackupChain* chain);

}  // namespace keyway
