// SPDX-License-Identifier: Apache-2.0
//
// Turns the environment, the options of StartConfig and the authenticators into the core's StartPolicy. All functions run
// on the control thread.
#pragma once

#include <string>
#include <vector>

#include "kernel/config/config.h"
#include "kernel/core/core.h"
#include "kernel/plugin/host_services.h"
#include "kernel/plugin/plugin_set.h"

namespace keyway {

// Returns the options that KEYWAY_ environment variables override.
std::vector<Override> ReadEnvironmentOverrides();

// Sets `policy->authenticates_peers` and `policy->root_secret`. The authenticators must have started. Returns an error
// text if the node cannot do what its options ask for.
std::string CompleteStartPolicy(const Config& config, const NodeServices& services, const PluginSet& plugins,
                                core::StartPolicy* policy);

// Checks the files that [cluster] names, for --check-config.
void CheckStartFiles(const Config& config, std::vector<ConfigError>* errors,
                     std::vector<ConfigError>* warnings);

}  // namespace keyway
