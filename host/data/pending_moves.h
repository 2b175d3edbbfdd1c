// SPDX-License-Identifier: Apache-2.0
//
// The changes to the store and the log that a running node or an adoption leaves for the next MemberDirectory::Open(). These
// entries lie among the member's files:
//
//   set-aside        A file with a directory name. The data of a removed member is being moved there. keyway-etcd writes only
//                    "removed-", for which the next free number is chosen.
//   removed-N/       The data of a removed member, as storage/ and log/. A directory that cannot be moved there, such as a
//                    mount point, gets a subdirectory of this name instead.
//   auto-restoring/  A backup is being restored. A crash leaves the node empty.
//   auto-restored/   The restore or the adoption's import is complete. A DirectorySwap installs its storage/ and log/ in
//                    place of those of the empty node. They are copied if they change their disk.
//   auto-installed/  The name of auto-restored/ while it is deleted.
//
// Each change is committed by one rename, so the next start repairs a crash at any point.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "host/data/directory_files.h"

namespace keyway {

struct MemberPaths {
  // `options[i]` belongs to `config.plugins[i]`.
  static MemberPaths Of(const Config& config, const std::vector<Options>& options) {
    return {config.data_dir, config.member_dir(), ListPluginDirectories(config, options)};
  }
  // Returns whether the store and the log are in their default places.
  [[nodiscard]] bool HasDefaultDirectories() const;

  std::string data_dir, member_dir;  // Both are empty for a store that belongs to no configuration.
  std::vector<PluginDirectory> directories;
};

// Decides that the data is moved to a new directory, and returns its path.
absl::StatusOr<std::string> CommitSetAside(const MemberPaths& paths);
// Decides that auto-restoring/ replaces the data.
absl::Status CommitAutomaticRestore(const MemberPaths& paths);
absl::Status FinishPendingMoves(const MemberPaths& paths);

}  // namespace keyway
