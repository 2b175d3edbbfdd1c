// SPDX-License-Identifier: Apache-2.0
//
// Warns of a "~" or a "$VARIABLE" that the shell has left in a path, as it does in --data-dir=~/x.
#pragma once

#include <string>
#include <vector>

#include "cli/command.h"

namespace keyway::ctl {

// Returns the warnings about the flags and the arguments of a parsed command.
std::vector<std::string> FindPathWarnings(Command* command, const Arguments& arguments);

}  // namespace keyway::ctl
