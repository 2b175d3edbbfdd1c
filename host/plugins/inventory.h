// SPDX-License-Identifier: Apache-2.0
//
// What a node says about its plugins: GET /keyway/plugins of an API plugin, and `keywayctl plugin list
// --running`.
#pragma once

#include <string>
#include <vector>

#include "host/config/schema.h"
#include "kernel/plugin/manifest.h"

namespace keyway {

struct InventoryItem {
  std::string section;  // "storage", "api[1]"
  Manifest manifest;
  Options options;
};

struct PluginInventory {
  std::string check_level;
  std::vector<InventoryItem> items;
};

}  // namespace keyway
