// SPDX-License-Identifier: Apache-2.0
//
// A cluster's directory, together with those that splits have linked to it. A target's members accept the clients of its
// source, with the source's CRLs, and the source's clients accept the target's servers. So a command on one directory also
// rewrites the files of the others. Every function throws on failure.
#pragma once

#include <deque>
#include <filesystem>
#include <string>
#include <vector>

#include "setup/cluster_directory.h"

namespace keyway::ctl {

struct OpenCluster {
  OpenCluster(const std::filesystem::path& directory_path, ClusterDirectory::Mode mode);

  // Returns a path below the directory as a shell word.
  [[nodiscard]] std::string FormatPath(const std::string& relative) const;

  const std::filesystem::path path;  // As the operator would write it.
  const ClusterDirectory directory;
  ClusterState state;
  TrustBundle versioned_trust;  // The CAs and CRLs that state.trust_version stands for.
  // The linked directories that do not exist, or that do not link back.
  std::vector<std::string> missing_targets;
  std::string missing_source;
  bool has_changed = false;  // Save() sets it.
};

class LinkedClusters {
 public:
  // With kCreate, own().state has no CAs if the directory is new.
  explicit LinkedClusters(const std::string& path,
                          ClusterDirectory::Mode mode = ClusterDirectory::Mode::kOpen);

  OpenCluster& own() { return clusters_.front(); }
  [[nodiscard]] const std::deque<OpenCluster>& all() const { return clusters_; }
  // Returns the own cluster, and then those that accept its clients.
  std::vector<const OpenCluster*> ListOwnAndTargets();

  // Makes the own cluster a target of the directory or PEM file `path`. Returns the source, or null for a file.
  const OpenCluster* LinkSource(const std::string& path);
  // Ends the link with a source or a target. Returns false if there never was one at `path`.
  bool Unlink(const std::string& path);

  // Fails if Save() could not render the files.
  void Check();
  // Passes the CAs and CRLs along the links, writes all files, and records the result of the command.
  void Save();

 private:
  OpenCluster* Find(const std::filesystem::path& path);
  OpenCluster* Open(const std::filesystem::path& path);
  void OpenLinks();
  OpenCluster* FindSource(const OpenCluster& target);
  void PassTrustDown(OpenCluster* cluster);
  std::vector<ClusterDirectory::Files> Render();

  std::deque<OpenCluster> clusters_;
};

// Fails unless `path` is a cluster's directory or a PEM file with a CA.
void CheckSplitSource(const std::string& path);
// Returns whether the source of `cluster` is at `path`.
bool HasSourceAt(const OpenCluster& cluster, const std::string& path);
// Returns the sentences that tell how to repair the link of `cluster` to the directory `missing`.
std::string ExplainMissingLink(const OpenCluster& cluster, const std::string& missing);

}  // namespace keyway::ctl
