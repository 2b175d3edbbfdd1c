// SPDX-License-Identifier: Apache-2.0
//
// Configurations that have only the section [storage], for copies of a store.
#pragma once

#include "absl/status/statusor.h"
#include "host/common/protocol.h"
#include "host/config/config.h"
#include "kernel/plugin/loader.h"

namespace keyway {

// Translates the flags of `keywayctl store rewrite`. They must have the option `dir`.
absl::StatusOr<Config> ConfigureEngine(const protocol::Engine& engine, PluginLoader* loader);

// Puts the plugin "encryption" directly around the engine, or removes it.
void SetEncryption(bool is_encrypted, Config* config);

// Returns the plugins from the outside in, as in "encryption around storage-lmdb". They must have been loaded.
std::string DescribeEngine(const Config& config, PluginLoader* loader);

}  // namespace keyway
