// SPDX-License-Identifier: Apache-2.0
//
// One node from its configuration to its end. Start order: plugins that need no kernel, the node, API
// plugins. End: leadership is handed over, then API plugins, the node, the other plugins.
#pragma once

#include <string>
#include <vector>

#include "tools/daemon/stderr_logger.h"
#include "kernel/plugin/dist_lock.h"

namespace keyway {

// Exit codes of the program.
inline constexpr int kExitOk = 0;
inline constexpr int kExitRuntime = 1;  // The node could not start, or failed.
inline constexpr int kExitUsage = 2;    // Flags or configuration.
// 3: a plugin broke the contract (kExitBrokenPlugin of host_services.h); 4: no memory (last_words.h).
inline constexpr int kExitRuledOut = 5;  // It may not take part again: another start changes nothing.
inline constexpr int kRestartInPlace =
    -1;  // No exit code: the data was swapped, and main() runs the program again.

struct DaemonOptions {
  std::string config_file;
  bool check_only = false;  // Print the effective configuration and end.
  bool recover = false;     // See recover.h.
  std::vector<std::string> recover_urls;
  bool restore = false;  // See restore.h.
  bool exports = false;  // See export.h.
  std::string data_dir;  // With `restore`: instead of the configured one.
  bool recover_fenced = false;
  bool ignores_cluster_settings = false;
  std::string log_level;  // From the flag. If it is empty, [node] log_level applies.
  LogFormat log_format = LogFormat::kConsole;
};

// Reads the lock of the distribution in `root` (see DistLock::Read) and prints each file that is not as it says.
// Returns the exit code.
int VerifyDistribution(const std::string& root, const std::string& lock_file, DistLock* lock);

// Runs until SIGTERM or SIGINT, or until the node fails. Returns the exit code.
int RunDaemon(const DaemonOptions& options);

}  // namespace keyway
