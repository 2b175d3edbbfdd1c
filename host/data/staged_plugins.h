// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string>
#include <vector>

#include "host/common/directory_swap.h"
#include "host/config/config.h"
#include "host/plugins/plugin_set.h"

namespace keyway {

// New instances of a member's storage and log plugins, which write the new files of a DirectorySwap.
class StagedPlugins {
 public:
  // `config` has only the sections to start. Those in `directories` are redirected. The pointers are borrowed.
  StagedPlugins(Config config, const std::vector<PluginDirectory>& directories, PluginLoader* loader,
                NodeServices* services);

  // Call it after DirectorySwap::Begin(). Returns an error text.
  [[nodiscard]] std::string Start();
  [[nodiscard]] const PluginSet& plugins() const { return plugins_; }

 private:
  const Config config_;
  PluginSet plugins_;
};

// Creates and starts loaded plugins for offline work. Returns an error text.
[[nodiscard]] std::string StartDataPlugins(PluginSet* plugins);

// Returns whether [storage] has a wrapper other than encryption, which may compress data or write unknown files.
bool HasCustomStoreWrapper(const Config& config);

// Returns the disk space for a new store with `record_bytes` of records.
SpaceNeed EstimateSpaceNeed(const Config& config, uint64_t record_bytes);

}  // namespace keyway
