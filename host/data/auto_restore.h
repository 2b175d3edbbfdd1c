// SPDX-License-Identifier: Apache-2.0
//
// [cluster] restore_from. The node runs `keywayctl snapshot restore`, which reads the backup and runs `keywayd --restore`.
// That process finds the incarnations of the initial members in its environment, and so creates exactly the cluster that
// the members have agreed on (kernel/replica/membership/discovery.h).
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "host/config/config.h"

namespace keyway {

// Restores the backup into `directory` with the program `keywayctl`. It gives up as soon as `is_canceled` returns true.
// Returns an error text, or an empty string.
std::string RunAutoRestore(const Config& config, const std::string& keywayctl, const std::string& directory,
                           const std::map<std::string, uint64_t>& incarnations,
                           const std::function<bool()>& is_canceled);

// In `keywayd --restore`: returns the incarnations that RunAutoRestore() has passed, or nothing for a manual restore.
std::map<std::string, uint64_t> ReadRestoreIncarnations(const Config& config);

}  // namespace keyway
