// SPDX-License-Identifier: Apache-2.0
//
// The contents of the files that members and clients receive.
#pragma once

#include <filesystem>
#include <initializer_list>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "setup/cluster_state.h"

namespace keyway::ctl {

// Maps paths below a holder's directory to their contents.
using RenderedFiles = std::map<std::string, std::string>;

std::string FormatHostUrl(const std::string& host, int64_t port, const char* scheme = "https");

// Returns the text of an option in the members' keyway.toml, from the first section of this name that has it.
std::optional<std::string> FindSharedSetting(const ClusterState& state, std::string_view section,
                                             std::string_view key);
// Returns a clause about those of these TLS options that do not name the files of the install scripts, or an empty text.
std::string ExplainOwnTlsOptions(const ClusterState& state, std::initializer_list<std::string_view> options);

// Returns the first contents of shared.toml.
std::string RenderDefaultSharedSettings(const ClusterState& state);

// Returns keyway.toml, the files in tls/, and install.sh, which contains all of them. Throws std::runtime_error if the
// shared settings lack a placeholder that the install script depends on.
RenderedFiles RenderMemberFiles(const ClusterState& state, const std::string& name);
// Returns the certificate, key and CA of a client, and a shell file that names them by their place in `directory`.
RenderedFiles RenderClientFiles(const ClusterState& state, const std::string& name,
                                const std::filesystem::path& directory);

}  // namespace keyway::ctl
