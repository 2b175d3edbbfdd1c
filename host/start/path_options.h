// SPDX-License-Identifier: Apache-2.0
//
// Finds the options of a configuration that name files or directories.
#pragma once

#include <string>
#include <vector>

#include "host/config/config.h"
#include "host/plugins/plugin_set.h"

namespace keyway {

// Returns the paths that the options and the plugins' names contain. It also works after a Load() with errors.
std::vector<std::string> ListNamedPaths(const Config& config, const PluginSet& plugins);

// Adds an error for each path with a "~" or a variable. It also works after a Load() with errors.
void CheckAmbiguousPaths(const Config& config, const PluginSet& plugins, std::vector<ConfigError>* errors);

}  // namespace keyway
