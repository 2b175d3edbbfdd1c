// SPDX-License-Identifier: Apache-2.0
//
// DataSwap carries out the changes to the store and the log that a node or an adoption has left for the next start.
//
//   DATA_DIR/set-aside        A file with a directory name. The data of a removed member is being moved there.
//                             keyway-etcd writes only "removed-", for which the next free number is chosen.
//   DATA_DIR/removed-N/       The data of a removed member, as storage/ and log/. A directory that cannot be moved
//                             there, such as a mount point, gets a subdirectory of this name instead.
//   DATA_DIR/auto-restoring/  A backup is being restored. A crash leaves the node empty.
//   DATA_DIR/auto-restored/   The restore or the adoption's import is complete. A DirectorySwap installs its storage/
//                             and log/ in place of those of the empty node. They are copied if they change their disk.
//   DATA_DIR/auto-installed/  The name of auto-restored/ while it is deleted.
//
// Each change is committed by one rename, and FinishPending() carries it out. A crash at any point is therefore repaired
// by the next start. Use the class on the control thread. Its functions return an error text, or an empty string.
#pragma once

#include <string>
#include <vector>

#include "host/config/config.h"
#include "host/config/schema.h"
#include "host/data/directory_files.h"
#include "layout/work_directories.h"

namespace keyway {

class DataSwap {
 public:
  // `options[i]` belongs to `config.plugins[i]`.
  DataSwap(const Config& config, const std::vector<Options>& options);

  // Returns whether the store and the log both have a directory, which can be set aside.
  bool HasDirectories() const { return directories_.size() == 2; }
  // Returns whether these are DATA_DIR/storage and DATA_DIR/log, as a restore needs.
  bool HasDefaultDirectories() const;
  // Returns whether DATA_DIR, the store or the log has a removed-N directory.
  bool HasRemovedData() const;
  std::string restoring_path() const { return data_dir_ + "/" + layout::kAutoRestoreDirectory; }

  // Decides that the data is moved to a new directory, and sets `path` to that directory.
  [[nodiscard]] std::string CommitSetAside(std::string* path) const;
  [[nodiscard]] std::string DiscardRestore() const;
  [[nodiscard]] std::string CommitRestore() const;
  // Call it before the plugins start. It also cleans up after an interrupted DirectorySwap.
  [[nodiscard]] std::string FinishPending() const;

 private:
  bool IsDefault(const PluginDirectory& directory) const;
  bool IsMovable(const PluginDirectory& directory) const;
  std::string FinishSetAside() const;
  std::string FinishRestore() const;

  const std::string data_dir_;
  const std::vector<PluginDirectory> directories_;
};

}  // namespace keyway
