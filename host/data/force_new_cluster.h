// SPDX-License-Identifier: Apache-2.0
#pragma once

#include "host/data/data_plugins.h"

namespace keyway {

// Carries out [cluster] force_new_cluster before the node starts, unless the option has acted already. It opens and
// closes the store and the log by itself.
absl::Status ForceNewCluster(const Config& config, const core::CoreConfig& core, const PluginSource& source);

}  // namespace keyway
