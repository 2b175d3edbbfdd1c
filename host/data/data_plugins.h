// SPDX-License-Identifier: Apache-2.0
//
// Connects a node's plugins to the kernel, for a running node and for work on the data alone.
#pragma once

#include <vector>

#include "host/common/channel.h"
#include "host/data/member_directory.h"
#include "host/plugins/plugin_set.h"
#include "kernel/replica/core_config.h"

namespace keyway {

// `plugins` are started, and must outlive the result's use. The result has no host.
core::CoreDeps CoreDepsOf(const PluginSet& plugins, const NodeServices& services);

// Leaves only the storage and log plugins in `config`, and lets their calls take as long as they need.
void KeepOnlyDataPlugins(Config* config);

// The pointers are borrowed.
struct PluginSource {
  PluginLoader* loader;
  const NodeServices* services;
};

// Instances of a member's storage and log plugins for offline work. A running node's metrics do not count them.
class DataPlugins {
 public:
  // The sections that `places` name use those paths instead of their own.
  DataPlugins(Config config, const std::vector<PluginDirectory>& places, const PluginSource& source);

  // It refuses an engine that keeps nothing on disk.
  absl::Status Start();
  [[nodiscard]] core::CoreDeps deps() const { return CoreDepsOf(plugins_, services_); }

 private:
  const Config config_;
  MetricsRegistry metrics_;
  NodeServices services_;
  PluginSet plugins_;
};

// What each kind of work on a stopped member gets. `directory` is open, and the pointers are borrowed.
struct OfflineWork {
  Config config;
  core::CoreConfig core;
  MemberDirectory* directory;
  PluginSource plugins;
  protocol::Channel* channel;
};

// Sends Opened, and waits for Proceed. It refuses a member without data.
absl::Status ConfirmOpenedData(const OfflineWork& work);

// Returns the places of the new files of a DirectorySwap.
std::vector<PluginDirectory> ListNewPlaces(std::vector<PluginDirectory> directories);

// Returns whether [storage] has a wrapper other than encryption, which may compress data or write unknown files.
bool HasCustomStoreWrapper(const Config& config);

// Returns the disk space for a new store with `record_bytes` of records.
SpaceNeed EstimateSpaceNeed(const Config& config, uint64_t record_bytes);

}  // namespace keyway
