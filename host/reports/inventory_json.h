// SPDX-License-Identifier: Apache-2.0
//
// The loaded plugins and their options, as kw_kernel.plugins() and a member's report show them.
#pragma once

#include <string>

#include "host/config/config.h"
#include "host/plugins/inventory.h"

namespace keyway {

// One JSON object:
//
//   {"check": LEVEL, "plugins": [{"section", "id", "version", "abi", "license", "stability",
//     "provides": [...], "needs": [...],
//     "options": [{"key", "value": TEXT or [TEXT...], "line": of the file, 0 for a default}]}]}
//
// The value of a secret is "***". Any other option may hold a credential too, so "options" is empty unless `is_for_admin`.
std::string InventoryJson(const PluginInventory& inventory, bool is_for_admin);

// Returns an array like "options" for the sections without a plugin. The keys have the form "SECTION.KEY". Only root may
// see it.
std::string FormatNodeOptionsJson(const Config& config);

}  // namespace keyway
