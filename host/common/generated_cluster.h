// SPDX-License-Identifier: Apache-2.0
//
// The section [cluster] of a configuration that keyway-etcd has generated. A restore derives the cluster ID from its token
// and its members, so both must be the same on all members.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace keyway {

struct Config;
struct ConfigError;

// Files of release 0.7 and earlier lack this line, and may list those aliases after a member's own URLs.
inline constexpr std::string_view kNoAliasesLine = "# [cluster.members] lists no DNS aliases.\n";

// Prepares `config`, which was parsed from `text`, for a restore. It does nothing unless the text is generated. It takes the
// token that the member has learned since its start, and removes aliases. It adds an error if it cannot identify them.
void CorrectGeneratedCluster(std::string_view text, Config* config, std::vector<ConfigError>* errors);

}  // namespace keyway
