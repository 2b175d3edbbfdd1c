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

// etcd compares peer URLs by address, and the kernel compares them as text. keyway-etcd therefore passes the other names of
// the members' hosts to a joining node. The value is JoinQuotedWords() of pairs: a member's name, and a URL.
inline constexpr char kLauncherAliasesVariable[] = "KEYWAY_LAUNCHER_PEER_ALIASES";

// Files of release 0.7 and earlier lack this line, and may list those aliases after a member's own URLs.
inline constexpr std::string_view kNoAliasesLine = "# [cluster.members] lists no DNS aliases.\n";

// Prepares `config`, which was parsed from `text`, for a restore. It does nothing unless the text is generated. It takes the
// token that the member has learned since its start, and removes aliases. It adds an error if it cannot identify them.
void CorrectGeneratedCluster(std::string_view text, Config* config, std::vector<ConfigError>* errors);

// Returns whether a restore with this configuration file must leave DATA_DIR/cluster-token in place. With a generated file,
// the restore has used that token, and the next start must use it too, because the member's flags may have another one.
bool KeepsSavedToken(const std::string& config_file);

}  // namespace keyway
