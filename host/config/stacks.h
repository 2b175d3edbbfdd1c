// SPDX-License-Identifier: Apache-2.0
//
// The configuration of plugin stacks: [storage.wrapper], [log.wrapper], and the wrapper that [encryption] adds to both.
#pragma once

#include <string>
#include <vector>

#include "host/config/config.h"

namespace keyway {

// Moves the tables `wrapper`, `wrapper.wrapper` and so on of the [storage] and [log] sections into their `wrappers`. Reads
// [encryption] if it is among config->kernel_sections, and puts its plugin directly around the engine and the log.
void ReadStacks(const Document& document, Config* config, std::vector<ConfigError>* errors);

// Returns the default of a section's option `dir`.
std::string DefaultDirectory(const Config& config, const PluginSection& section);

// Returns the directory of a [storage] or [log] section, which all plugins of its stack share.
std::string StackDirectory(const Config& config, const PluginSection& section);

}  // namespace keyway
