// SPDX-License-Identifier: Apache-2.0
//
// Reads a node's configuration file, and makes the checks that need more than its text.
#pragma once

#include <string>
#include <vector>

#include "kernel/config/config.h"
#include "kernel/plugin/loader.h"
#include "kernel/plugin/plugin_set.h"

namespace keyway {

// Reads and parses the file, with the overrides of the environment. `data_dir`, unless it is empty, replaces [node]
// data_dir. The result is complete only if `errors` stays empty.
Config ReadConfigFile(const std::string& path, const std::string& data_dir, const PluginLoader& loader,
                      std::vector<ConfigError>* errors);

// Adds an error if [cluster] restore_from cannot replace the directories of these plugins.
void CheckRestoreDirectories(const Config& config, const PluginSet& plugins,
                             std::vector<ConfigError>* errors);

// Adds the errors and prints the warnings that only --check-config looks for.
void ReviewDeployment(const Config& config, const PluginSet& plugins, std::vector<ConfigError>* errors);

// Asks the started transport whether it can use the URLs of [cluster.members].
std::vector<ConfigError> CheckMemberUrls(const Config& config, const Role<kw_transport>& transport);

}  // namespace keyway
