// SPDX-License-Identifier: Apache-2.0
#include "setup/linked_clusters.h"

#include <algorithm>
#include <cctype>
#include <cstdio>
#include <format>
#include <stdexcept>
#include <string_view>
#include <utility>

#include "keyway/text_file.hpp"
#include "output/output.h"
#include "output/quoting.h"
#include "output/result.h"
#include "setup/cluster_files.h"

namespace keyway::ctl {
namespace {

constexpr size_t kTrustFileBytesMax = size_t{16} << 20;

std::filesystem::path ResolveLinkPath(const std::filesystem::path& path) {
  const std::filesystem::path resolved = std::filesystem::weakly_canonical(std::filesystem::absolute(path));
  return resolved.has_filename() ? resolved : resolved.parent_path();
}

std::filesystem::path FollowLink(const OpenCluster& from, const ClusterLink& link) {
  return ResolveLinkPath(ResolveLinkPath(from.path) / link.path);
}

bool LeadsTo(const OpenCluster& from, const ClusterLink& link, const std::filesystem::path& path) {
  return !link.path.empty() && FollowLink(from, link) == ResolveLinkPath(path);
}

// The path is relative, so that both directories can move together.
ClusterLink MakeLink(const OpenCluster& from, const std::filesystem::path& to) {
  return {.path = ResolveLinkPath(to).lexically_relative(ResolveLinkPath(from.path))};
}

bool HasTargetAt(const OpenCluster& source, const std::filesystem::path& path) {
  return std::ranges::any_of(source.state.targets,
                             [&](const ClusterLink& link) { return LeadsTo(source, link, path); });
}

std::string FormatShellPath(const std::string& path) {
  const bool is_plain = std::ranges::all_of(path, [](unsigned char c) {
    return std::isalnum(c) != 0 || std::string_view("/._-").contains(static_cast<char>(c));
  });
  return is_plain ? path : QuoteForShell(path);
}

TrustBundle ReadTrustFile(const std::filesystem::path& path) {
  std::string text;
  const std::string error = ReadDocumentFile(path, kTrustFileBytesMax, &text);
  if (!error.empty())
    throw std::runtime_error(std::format("cannot read the PEM file {}: {}", path.string(), error));
  TrustBundle trust = ReadTrustBundle(text);
  if (trust.cas.empty()) throw std::runtime_error(path.string() + " has no CA certificate in the PEM format");
  return trust;
}

}  // namespace

OpenCluster::OpenCluster(const std::filesystem::path& directory_path, ClusterDirectory::Mode mode)
    : path(directory_path), directory(directory_path, mode) {
  if (!ClusterDirectory::HasCluster(path)) return;
  state = directory.Load();
  directory.LoadSharedSettings(&state);
  versioned_trust = state.CollectClientTrust();
}

std::string OpenCluster::FormatPath(const std::string& relative) const {
  return FormatShellPath(relative.empty() ? path : path / relative);
}

LinkedClusters::LinkedClusters(const std::string& path, ClusterDirectory::Mode mode) {
  clusters_.emplace_back(path, mode);
  OpenLinks();
}

OpenCluster* LinkedClusters::Find(const std::filesystem::path& path) {
  const auto found = std::ranges::find(clusters_, ResolveLinkPath(path), [](const OpenCluster& cluster) {
    return ResolveLinkPath(cluster.path);
  });
  return found == clusters_.end() ? nullptr : &*found;
}

// Returns null if the directory has no cluster.
OpenCluster* LinkedClusters::Open(const std::filesystem::path& path) {
  if (OpenCluster* const known = Find(path)) return known;
  if (!ClusterDirectory::HasCluster(path)) return nullptr;
  return &clusters_.emplace_back(std::filesystem::proximate(path), ClusterDirectory::Mode::kOpenAtOnce);
}

// A copy of a directory names the same partners as the original, but they do not name it. It must not rewrite them.
void LinkedClusters::OpenLinks() {
  const auto follow = [this](const std::filesystem::path& path, const auto& links_back) {
    const size_t count = clusters_.size();
    const OpenCluster* const other = Open(path);
    if (other != nullptr && links_back(*other)) return true;
    if (clusters_.size() > count) clusters_.pop_back();
    return false;
  };
  for (size_t i = 0; i < clusters_.size(); ++i) {  // NOLINT(modernize-loop-convert): the list grows.
    OpenCluster& cluster = clusters_[i];
    cluster.missing_targets.clear();
    cluster.missing_source.clear();
    for (const ClusterLink& link : cluster.state.targets) {
      const std::filesystem::path path = FollowLink(cluster, link);
      if (!follow(path, [&](const OpenCluster& target) { return HasSourceAt(target, cluster.path); }))
        cluster.missing_targets.push_back(std::filesystem::proximate(path));
    }
    const ClusterLink& source = cluster.state.source;
    if (source.path.empty() || source.is_file) continue;
    const std::filesystem::path path = FollowLink(cluster, source);
    if (!follow(path, [&](const OpenCluster& other) { return HasTargetAt(other, cluster.path); }))
      cluster.missing_source = std::filesystem::proximate(path);
  }
}

OpenCluster* LinkedClusters::FindSource(const OpenCluster& target) {
  if (target.state.source.path.empty()) return nullptr;
  OpenCluster* const source = Find(FollowLink(target, target.state.source));
  return source != nullptr && HasTargetAt(*source, target.path) ? source : nullptr;
}

std::vector<const OpenCluster*> LinkedClusters::ListOwnAndTargets() {
  std::vector<const OpenCluster*> list = {&own()};
  for (size_t i = 0; i < list.size(); ++i) {
    for (const OpenCluster& cluster : clusters_) {
      if (FindSource(cluster) == list[i]) list.push_back(&cluster);
    }
  }
  return list;
}

const OpenCluster* LinkedClusters::LinkSource(const std::string& path) {
  CheckSplitSource(path);
  if (const OpenCluster* const present = FindSource(own()); present != nullptr && present != Find(path)) {
    throw std::runtime_error(
        std::format("{0} was split from {1}. To stop accepting that cluster's clients, first run: keywayctl "
                    "cluster update --dir "
                    "{0} --unlink {1}",
                    own().FormatPath(""), present->FormatPath("")));
  }
  OpenCluster* const source = Open(path);
  if (source != nullptr) {
    OpenLinks();
    if (std::ranges::contains(ListOwnAndTargets(), source))
      throw std::runtime_error("--split-from: " + path + " is this cluster, or was itself split from it");
    if (!HasTargetAt(*source, own().path)) source->state.targets.push_back(MakeLink(*source, own().path));
  }
  own().state.source = MakeLink(own(), path);
  own().state.source.is_file = source == nullptr;
  OpenLinks();
  return source;
}

bool LinkedClusters::Unlink(const std::string& path) {
  const auto cut = [](OpenCluster* cluster, const std::filesystem::path& other) {
    const bool is_source = HasSourceAt(*cluster, other);
    if (is_source) cluster->state.source = {};
    return std::erase_if(cluster->state.targets,
                         [&](const ClusterLink& link) { return LeadsTo(*cluster, link, other); }) != 0 ||
           is_source;
  };
  const std::string relative = MakeLink(own(), path).path;
  if (!cut(&own(), path)) return own().state.ended_links.contains(relative);
  own().state.ended_links.insert(relative);
  if (OpenCluster* const other = Find(path)) cut(other, own().path);
  OpenLinks();
  return true;
}

// Also collects the servers' CAs on the way back.
void LinkedClusters::PassTrustDown(OpenCluster* cluster) {
  ClusterState& state = cluster->state;
  if (state.source.is_file) {
    const std::filesystem::path file = FollowLink(*cluster, state.source);
    if (std::filesystem::exists(file)) state.source.trust = ReadTrustFile(file);
  }
  for (ClusterLink& link : state.targets) {
    OpenCluster* const target = Find(FollowLink(*cluster, link));
    if (target == nullptr || FindSource(*target) != cluster) continue;
    target->state.source.trust = state.CollectClientTrust();
    PassTrustDown(target);
    link.trust = {.cas = target->state.CollectServerCas()};
  }
}

std::vector<ClusterDirectory::Files> LinkedClusters::Render() {
  for (OpenCluster& cluster : clusters_) {
    if (FindSource(cluster) == nullptr) PassTrustDown(&cluster);
  }
  std::vector<ClusterDirectory::Files> files;
  for (OpenCluster& cluster : clusters_) {
    const TrustBundle trust = cluster.state.CollectClientTrust();
    if (std::exchange(cluster.versioned_trust, trust) != trust) ++cluster.state.trust_version;
    try {
      files.push_back(cluster.directory.Render(cluster.state));
    } catch (const std::runtime_error& error) {
      if (&cluster == &own()) throw;
      throw std::runtime_error(
          std::format("in the linked directory {}: {}", cluster.path.string(), error.what()));
    }
  }
  return files;
}

void LinkedClusters::Check() { Render(); }

void LinkedClusters::Save() {
  const std::vector<ClusterDirectory::Files> files = Render();
  for (size_t i = 0; i < clusters_.size(); ++i) {
    OpenCluster& cluster = clusters_[i];
    cluster.has_changed = cluster.directory.Write(files[i]);
    RecordChange(cluster.has_changed);
    std::vector<std::string> warnings;
    warnings.reserve(cluster.missing_targets.size());
    for (const std::string& missing : cluster.missing_targets)
      warnings.push_back(ExplainMissingLink(cluster, missing));
    if (!cluster.missing_source.empty())
      warnings.push_back(ExplainMissingLink(cluster, cluster.missing_source));
    if (const ClusterLink& source = cluster.state.source;
        source.is_file && !std::filesystem::exists(FollowLink(cluster, source))) {
      warnings.push_back(FollowLink(cluster, source).string() +
                         " does not exist, so its last contents stay trusted");
    }
    for (const std::string& warning : warnings)
      std::fputs(("Warning: " + EscapeControls(warning) + ".\n").c_str(), stderr);
  }
}

void CheckSplitSource(const std::string& path) {
  if (!std::filesystem::is_directory(path)) {
    ReadTrustFile(path);
  } else if (!ClusterDirectory::HasCluster(path)) {
    throw std::runtime_error("--split-from: " + path +
                             " is not a directory that `keywayctl cluster init` wrote");
  }
}

bool HasSourceAt(const OpenCluster& cluster, const std::string& path) {
  return LeadsTo(cluster, cluster.state.source, path);
}

std::string ExplainMissingLink(const OpenCluster& cluster, const std::string& missing) {
  return std::format(
      "a split has linked {0} to {1}, which is missing or does not link back. If a directory has moved, run "
      "`keywayctl "
      "cluster update --dir TARGET --split-from SOURCE`. Remove an outdated link with `keywayctl cluster "
      "update --dir "
      "{0} --unlink {1}`",
      cluster.FormatPath(""), FormatShellPath(missing));
}

}  // namespace keyway::ctl
