// SPDX-License-Identifier: Apache-2.0
//
// The last step of a restart check (restart_probe.h). It runs in the new process, after the steps that a start
// shares with it.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "host/common/protocol.h"
#include "host/config/config.h"
#include "host/plugins/plugin_set.h"
#include "keyway/keys.h"

namespace keyway {

using RestartCheckRequest = protocol::RestartCheck;

// The exit code of a restart check that cannot get the master key of the data. Other faults have the codes of a start.
inline constexpr int kRestartCheckKeyLostCode = 6;

// Returns the ID of the plugin in the section `kind`.
std::string FindPluginId(const Config& config, const PluginSet& plugins, const std::string& kind);

// Returns the URLs at which the transport and the API plugins listen.
std::vector<std::string> ListListenUrls(const Config& config, const PluginSet& plugins);

// Returns the digest of the key that encrypts new data, or an empty string if there is none.
std::string DigestCurrentKey(const kw_keys& keys);

// Returns whether the file may exist, but this process may not read it.
bool IsAccessDenied(const std::string& path);

// Returns why a start would not get the master key, or an empty string. A key command is not run, because it may have side
// effects or need an operator.
std::string FindMasterKeyFault(const Config& config, const RestartCheckRequest& request);

// Returns whether that fault means that the key of the data is gone. A file with the wrong owner or mode still has it.
bool IsKeyFaultLoss(const Config& config, const RestartCheckRequest& request);

// Prints the faults that would stop a start, and returns the exit code. `errors` are those of reading the configuration and
// of loading the plugins, and the first `file_error_count` of them are the former.
int FinishRestartCheck(const RestartCheckRequest& request, const Config& config, const PluginSet& plugins,
                       std::vector<ConfigError> errors, size_t file_error_count);

}  // namespace keyway
