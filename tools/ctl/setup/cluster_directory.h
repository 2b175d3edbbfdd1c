// SPDX-License-Identifier: Apache-2.0
//
// The directory of `keywayctl cluster init`. Only its owner can read it.
//
//   cluster.json    The ClusterState, with all private keys.
//   shared.toml     The template of every member's keyway.toml. Only the operator changes it.
//   members/NAME/   The files of one member.
//   clients/NAME/   The files of one client.
//
// Each file is replaced by a rename, the first two first. After a crash, the next command writes the other files again.
// Every function throws on failure.
#pragma once

#include <filesystem>

#include "setup/cluster_state.h"

namespace keyway::ctl {

// Holds an exclusive lock on the directory, so that a concurrent command cannot undo a revocation.
class ClusterDirectory {
 public:
  enum class Mode { kCreate, kOpen };

  // kCreate needs a directory that is empty or absent.
  ClusterDirectory(const std::filesystem::path& path, Mode mode);
  ~ClusterDirectory();
  ClusterDirectory(const ClusterDirectory&) = delete;
  ClusterDirectory& operator=(const ClusterDirectory&) = delete;

  ClusterState Load() const;
  // Writes nothing if the shared settings are unusable.
  void Save(ClusterState state) const;

 private:
  std::filesystem::path path_;
  int descriptor_ = -1;
};

}  // namespace keyway::ctl
