// SPDX-License-Identifier: Apache-2.0
//
// Runs the Python code of packaging/dist, which is installed beside keywayctl, for `dist build` and `plugin package`.
#pragma once

#include <string>
#include <vector>

namespace keyway::ctl {

// Runs the script's subcommand `command`, such as "dist build", and returns the exit code. The caller's output must be
// kResult: this function prints the files that the script has produced, and records whether any of them has changed.
int RunPackagingScript(const std::string& command, const std::vector<std::string>& arguments);

}  // namespace keyway::ctl
