// SPDX-License-Identifier: Apache-2.0
//
// keywayd --recover, which `keywayctl member recover` runs: a member begins a new cluster alone, with what it
// has (host/offline). No port is opened.
//
// stdout has lines NAME=VALUE: the plan, then `ready=`. After a line `yes` on stdin it is done, which `done=`
// says; anything else, or the end of stdin, leaves everything as it was. `error=` says why it cannot be.
// A plan with a line `loss_refusal=` needs the line `yes, accept data loss` instead.
//
// An intact store is changed by the engine's own atomic writes. A damaged store is copied and replaced by a DirectorySwap.
// The old one stays as DIR.recovered, or as DIR/removed-N if it cannot leave DIR.
// Whatever lies in a damaged block or page would else be met again by the engine's own merging, and by each snapshot.
#pragma once

#include <string>
#include <vector>

#include "host/config/config.h"
#include "kernel/replica/core_config.h"
#include "host/plugins/plugin_set.h"

namespace keyway {

struct Recovery {
  const Config* config;
  core::CoreConfig core;
  core::CoreDeps deps;  // Store, log, logger and metrics.
  PluginSet* plugins;   // Started.
  PluginLoader* loader;
  NodeServices* services;
  std::vector<std::string> peer_urls;  // Empty: those that it had.
  bool is_forced = false;              // Also a member that others know more than.
  bool is_export = false;              // See export.h. The files are a copy.
};

// Stops the plugins. Returns the exit code.
int RecoverAlone(const Recovery& recovery);

// The line `error=` of a reason that is found before.
int RefuseRecovery(const std::string& reason);

}  // namespace keyway
