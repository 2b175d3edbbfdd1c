// SPDX-License-Identifier: Apache-2.0
//
// The launcher's part of a restart check (host/common/restart_check.h). The next start generates keyway.toml again, so the
// check must begin with the flags, etcd's configuration file and the base file.
#pragma once

#include <string>
#include <vector>

#include "config.h"
#include "data_dir.h"

namespace keyway::etcd_flags {

// Tells the keywayd that this process becomes how to repeat this start.
void ExportRestartInputs(const std::vector<std::string>& arguments, const Settings& settings,
                         const base_config::BaseConfig& base, const DataDir& data_dir);

// If this process is a restart check, appends the arguments of the member's start to `arguments` and returns true.
bool ImportRestartArguments(std::vector<std::string>* arguments);

// Prints the faults that would stop a start with `plan`, and returns the exit code. It changes nothing. The last two
// arguments are the exit code and the errors of keywayd's check of the plan.
int CheckRestart(const Plan& plan, const base_config::BaseConfig& base, const DataDir& data_dir,
                 int review_code, const std::string& review_report);

}  // namespace keyway::etcd_flags
