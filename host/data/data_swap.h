// SPDX-License-Identifier: Apache-2.0
//
// DataSwap replaces the store and the log of a node with state = "auto", between two runs of the node.
//
//   DATA_DIR/set-aside        A file with a directory name. The data of a removed member is being moved there.
//                             keyway-etcd writes only "removed-", for which the next free number is chosen.
//   DATA_DIR/removed-N/       The data of a removed member, as storage/ and log/. A directory that cannot be moved
//                             there, such as a mount point, gets a subdirectory of this name instead.
//   DATA_DIR/auto-restoring/  A backup is being restored. A crash leaves the node empty.
//   DATA_DIR/auto-restored/   The restore is complete. Its storage/ and log/ replace those of the empty node.
//                             They are copied if the node's directory is a link or a mount point.
//
// Each swap is committed by one rename, and FinishPending() carries it out. A crash at any point is therefore repaired
// by the next start. Use the class on the control thread. Its functions return an error text, or an empty string.
#pragma once

#include <string>
#include <vector>

#include "host/data/directory_files.h"
#include "kernel/config/config.h"
#include "kernel/config/schema.h"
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
  // Returns whether DATA_DIR has a removed-N directory.
  bool HasRemovedData() const;
  std::string restoring_path() const { return data_dir_ + "/" + layout::kAutoRestoreDirectory; }

  // Decides that the data is moved to a new directory, and sets `path` to that directory.
  [[nodiscard]] std::string CommitSetAside(std::string* path) const;
  [[nodiscard]] std::string DiscardRestore() const;
  [[nodiscard]] std::string CommitRestore() const;
  // Call it before the plugins start.
  [[nodiscard]] std::string FinishPending() const;

 private:
  bool IsDefault(const PluginDirectory& directory) const;
  bool IsMovable(const PluginDirectory& directory) const;
  std::string MoveRestored(const std::filesystem::path& from, const PluginDirectory& directory) const;
  std::string FinishSetAside() const;
  std::string FinishRestore() const;

  const std::string data_dir_;
  const std::vector<PluginDirectory> directories_;
};

}  // namespace keyway
