// SPDX-License-Identifier: Apache-2.0
//
// keywayd --restore, --recover and --export, which work on a stopped member's data for keywayctl.
#pragma once

#include "host/data/data_directory.h"
#include "host/data/master_keys.h"
#include "host/plugins/plugin_set.h"
#include "host/start/daemon_options.h"

namespace keyway {

// The pointers are borrowed.
struct OfflineWork {
  const DaemonOptions* options;
  const Config* config;
  PluginSet* plugins;  // They are loaded, and not created yet.
  PluginLoader* loader;
  NodeServices* services;
  KeySource* keys;
};

// Returns the exit code.
int WorkOffline(const OfflineWork& work);

// Calls DataDirectory::WriteEtcdGuard(), and logs a failure.
void WriteEtcdGuard(const DataDirectory& directory, Logger* logger);

}  // namespace keyway
