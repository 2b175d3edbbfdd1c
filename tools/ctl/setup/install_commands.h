// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string>
#include <vector>

#include "setup/linked_clusters.h"

namespace keyway::ctl {

// Prints the install commands of the members in `names`, or of all members if `names` is empty. It also adds them to the
// JSON result, as the list "install".
void PrintInstallCommands(const OpenCluster& cluster, const std::vector<std::string>& names = {});
// Prints those of all members of these clusters.
void PrintInstallCommands(const std::vector<const OpenCluster*>& clusters);

}  // namespace keyway::ctl
