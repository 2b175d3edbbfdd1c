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

#include <cstdint>
#include <filesystem>
#include <string>
#include <utility>
#include <vector>

#include "setup/cluster_state.h"

namespace keyway::ctl {

// Holds an exclusive lock on the directory, so that a concurrent command cannot undo a revocation.
class ClusterDirectory {
 public:
  // kCreate needs a directory that is empty, absent or already a cluster's. A second directory needs kOpenAtOnce, which
  // fails instead of waiting for the lock, because two commands could otherwise wait for each other.
  enum class Mode : uint8_t { kCreate, kOpen, kOpenAtOnce };
  using Files = std::vector<std::pair<std::filesystem::path, std::string>>;

  static bool HasCluster(const std::filesystem::path& path);

  ClusterDirectory(const std::filesystem::path& path, Mode mode);
  ~ClusterDirectory();
  ClusterDirectory(const ClusterDirectory&) = delete;
  ClusterDirectory& operator=(const ClusterDirectory&) = delete;

  // Returns the state without the shared settings.
  ClusterState Load() const;
  // Reads shared.toml into the state. An empty file stands for the default settings.
  void LoadSharedSettings(ClusterState* state) const;
  // Returns all files in the order of their writing. It fails if the shared settings are unusable.
  Files Render(ClusterState state) const;
  // Returns whether any file has changed.
  bool Write(const Files& files) const;

 private:
  std::filesystem::path path_;
  int descriptor_ = -1;
};

}  // namespace keyway::ctl
