// SPDX-License-Identifier: Apache-2.0
//
// The checks of a configuration that need more than its text.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "host/config/config.h"
#include "host/plugins/plugin_set.h"

namespace keyway {

// Adds an error if [cluster] restore_from cannot replace the directories of these plugins.
void CheckRestoreDirectories(const Config& config, const PluginSet& plugins,
                             std::vector<ConfigError>* errors);

// Adds an error for each duration or size that may be meant in another unit. The plugins must have loaded without errors.
void CheckAmbiguousQuantities(const Config& config, const PluginSet& plugins,
                              std::vector<ConfigError>* errors);

// Adds a fault for each option `dir` of an observer, such as the audit log, in which this process could not create files.
void CheckObserverDirectories(const Config& config, const PluginSet& plugins,
                              std::vector<ConfigError>* faults);

// What root can read, the service perhaps cannot. So root checks as the owner of the data, if that user can read the file.
void StandInForService(const Config& config);

// Adds the errors and prints the warnings that only --check-config looks for.
void ReviewDeployment(const Config& config, const PluginSet& plugins, std::vector<ConfigError>* errors);

// Prints the warnings on standard error, in the form of errors.
void PrintWarnings(const Config& config, std::vector<ConfigError> warnings);

// Fails if one of these URLs has an IP address and a port that cannot be bound.
absl::Status CheckListenUrls(const std::vector<std::string>& urls);

// Asks the started transport whether it can use the URLs of [cluster.members].
std::vector<ConfigError> CheckMemberUrls(const Config& config, const Role<kw_transport>& transport);

}  // namespace keyway
