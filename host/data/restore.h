// SPDX-License-Identifier: Apache-2.0
//
// keywayd --restore, which `keywayctl snapshot restore` and `import` run: a new data directory out of a backup. No port is
// opened.
//
// stdin has the items of host/offline/state_import.h, each behind its length: u32 little-endian. The rest of the request is
// in host/common/restore_request.h. stdout has the lines `cluster=ID`, `voter=NAME=URLS` for each voter, `kept=PATH` for each
// directory with the earlier data, and `done=`, or the line `error=` with the reason. The line `used_revision=N` precedes the
// refusal of a bump. If the request asks for a confirmation, `store_bytes=N` and `staged=` come first, and one more item is read.
#pragma once

#include <functional>

#include "host/plugins/plugin_set.h"
#include "kernel/replica/core_config.h"

namespace keyway {

// The pointers are borrowed.
struct Restoration {
  const Config* config;
  core::CoreConfig core;
  std::vector<Options> options;  // `options[i]` belongs to `config->plugins[i]`.
  PluginLoader* loader;
  NodeServices* services;
  int64_t used_revision = 0;           // The highest revision that the member is known to have applied before.
  std::function<void()> on_installed;  // It is called once the new data is in place.
};

// Builds the new store and log beside the old ones, and swaps them. Returns the exit code.
int RestoreBackup(const Restoration& restoration);

}  // namespace keyway
