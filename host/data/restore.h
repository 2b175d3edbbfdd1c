// SPDX-License-Identifier: Apache-2.0
//
// keywayd --restore, which `keywayctl snapshot restore` and `import` run: a new data directory out of a backup. No port is
// opened.
//
// stdin has the items of host/offline/state_import.h, each behind its length: u32 little-endian. stdout has the lines
// `cluster=ID`, `voter=NAME=URLS` for each voter, and `done=`, or the line `error=` with the reason.
#pragma once

#include "kernel/replica/core_config.h"
#include "host/data/data_directory.h"
#include "host/data/unused_data.h"
#include "host/plugins/plugin_set.h"

namespace keyway {

// `deps`: store, log, logger and metrics. Stops the plugins. Returns the exit code.
int RestoreBackup(const core::CoreConfig& config, const core::CoreDeps& deps, PluginSet* plugins,
                  UnusedData* unused, const DataDirectory& directory);

}  // namespace keyway
