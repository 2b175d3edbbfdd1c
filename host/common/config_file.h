// SPDX-License-Identifier: Apache-2.0
//
// Reads a node's configuration file.
#pragma once

#include <string>
#include <vector>

#include "host/config/config.h"
#include "kernel/plugin/loader.h"

namespace keyway {

// Reads and parses the file, with the overrides of the environment. `data_dir`, unless it is empty, replaces [node]
// data_dir. The result is complete only if `errors` stays empty. `maybe_text` receives the file's text.
Config ReadConfigFile(const std::string& path, const std::string& data_dir, const PluginLoader& loader,
                      std::vector<ConfigError>* errors, std::string* maybe_text = nullptr);

// Does the same with a text. `path` only appears in messages.
Config ParseConfigText(const std::string& text, const std::string& path, const std::string& data_dir,
                       const PluginLoader& loader, std::vector<ConfigError>* errors);

}  // namespace keyway
