// SPDX-License-Identifier: Apache-2.0
//
// The values of keywayd's flags.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "host/system/stderr_logger.h"

namespace keyway {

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
  std::function<void()> on_started = [] {};  // Runs once the node has opened its data and its ports.
};

}  // namespace keyway
