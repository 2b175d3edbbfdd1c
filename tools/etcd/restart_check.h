// SPDX-License-Identifier: Apache-2.0
//
// The launcher's part of a restart check (host/restart/restart_probe.h). The next start generates keyway.toml again, so the
// running member asks for that configuration, and does not check the file.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "config.h"
#include "data_dir.h"
#include "host/common/protocol.h"

namespace keyway::etcd_flags {

// Returns what keywayd must pass to this program in a restart check, and the files whose changes call for one.
protocol::LauncherInputs ListRestartInputs(const std::vector<std::string>& arguments,
                                           const Settings& settings, const base_config::BaseConfig& base);

// In a restart check, replaces `arguments` by those of the running member and --print-config, and returns true.
bool ReceiveRestartArguments(std::vector<std::string>* arguments);

// Prints a GeneratedConfig, or the fault that would stop a start. Returns the exit code.
int AnswerRestartCheck(const Plan& plan, const base_config::BaseConfig& base, const DataDir& data_dir);

// Returns Plan::base_lines with the line numbers of keyway.toml, which begins with a header.
std::map<int64_t, std::string> ListBaseLines(const Plan& plan);

}  // namespace keyway::etcd_flags
