// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string>

#include "host/config/config.h"
#include "host/plugins/plugin_set.h"
#include "kernel/replica/core_config.h"

namespace keyway {

// Carries out [cluster] force_new_cluster before the node starts, unless the option has acted already. It opens and
// closes the store and the log by itself. Returns an error text if the node must not start.
[[nodiscard]] std::string ForceNewCluster(Config config, const core::CoreConfig& core, PluginLoader* loader,
                                          const NodeServices& node_services);

}  // namespace keyway
