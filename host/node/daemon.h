// SPDX-License-Identifier: Apache-2.0
//
// One node from its configuration to its end. Start order: plugins that need no kernel, the node, API
// plugins. End: leadership is handed over, then API plugins, the node, the other plugins.
#pragma once

#include <functional>
#include <string>

#include "host/start/daemon_options.h"
#include "host/system/exit_codes.h"
#include "host/plugins/dist_lock.h"

namespace keyway {

// The program's handling of signals. tools/daemon/signals.h describes the functions.
struct SignalHandling {
  void (*watch_signals)(Logger* logger, int limit_s, std::function<void()> on_terminate,
                        std::function<void()> maybe_on_reload);
  void (*start_last_guard)(std::function<void()> tell);
  void (*end_within)(int limit_s);
};

// Reads the lock of the distribution in `root` (see DistLock::Read) and prints each file that is not as it says.
// Returns the exit code.
int VerifyDistribution(const std::string& root, const std::string& lock_file, DistLock* lock);

// Runs until SIGTERM or SIGINT, or until the node fails. Returns the exit code.
int RunDaemon(const DaemonOptions& options, const SignalHandling& signals);

}  // namespace keyway
