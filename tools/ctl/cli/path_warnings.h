// SPDX-License-Identifier: Apache-2.0
//
// Finds a "~" or a "$VARIABLE" that the shell has left in a path, as it does in --data-dir=~/x.
#pragma once

#include <string>
#include <vector>

#include "cli/command.h"

namespace keyway::ctl {

// Refuses such a path in the flags and the arguments of a parsed command. etcd's tools take it as it is written, so under
// their names this only warns. Returns kOk, or the exit code of a reported error.
int CheckTypedPaths(Command* command, const Arguments& arguments);

}  // namespace keyway::ctl
