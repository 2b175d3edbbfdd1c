// SPDX-License-Identifier: Apache-2.0
//
// Identifies the build for `--version`. Only programs link this library, because it changes with every commit.
#pragma once

#include <string>

namespace keyway {

// The release, such as "0.2.0".
extern const char kVersion[];
// The abbreviated commit, with "-dirty" if tracked files were modified. It is "unknown" if the source does not say.
extern const char kCommit[];

// Returns the lines that follow a program's version: the plugin ABI, the commit, the formats and the cluster versions.
std::string DescribeBuild();

}  // namespace keyway
