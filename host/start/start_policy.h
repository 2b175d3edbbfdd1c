// SPDX-License-Identifier: Apache-2.0
//
// Turns the environment, the options of StartConfig and the authenticators into the core's StartPolicy. All functions run
// on the control thread.
#pragma once

#include <string>
#include <vector>

#include "host/config/config.h"
#include "host/plugins/host_services.h"
#include "host/plugins/plugin_set.h"
#include "kernel/replica/core_config.h"

namespace keyway {

// Sets `policy->authenticates_peers` and `policy->root_secret`. The authenticators must have started. Returns an error
// text if the node cannot do what its options ask for.
std::string CompleteStartPolicy(const Config& config, const NodeServices& services, const PluginSet& plugins,
                                core::StartPolicy* policy);

// Checks the files that [cluster] names, for --check-config.
void CheckStartFiles(const Config& config, std::vector<ConfigError>* errors,
                     std::vector<ConfigError>* warnings);

}  // namespace keyway
