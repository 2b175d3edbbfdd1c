// SPDX-License-Identifier: Apache-2.0
//
// --adopt-etcd-data: turns etcd's data directory into Keyway's before the node starts. decision.h has the rules.
#pragma once

#include <functional>

#include "absl/status/status.h"
#include "config.h"
#include "data_dir.h"

namespace keyway::etcd_flags {

// Opens the log, prints the warnings about flags, and checks the configuration in the directory, unless that is null.
using PrepareAttempt =
    std::function<Failure(const Plan&, const DataDir*, const std::vector<std::string>& warnings)>;

inline constexpr char kHoldsBothText[] =
    "the directory also holds Keyway's data, and either may be newer. Use a directory with only the data to "
    "keep";

// Adopts etcd's data if the option is set and the directory has such data, and completes an adoption that was interrupted
// after its commit. It waits for the other members without a limit. The caller has claimed `data_dir`.
absl::Status AdoptEtcdData(const Settings& settings, const Outside& outside, const DataDir& data_dir,
                           const PrepareAttempt& prepare, const LogOutputs& log);

// Keeps an adopted member from bootstrapping a cluster, and replaces the outdated --initial-cluster that etcd ignored.
absl::Status ApplyAdoptedMembers(const History& history, Settings* settings);

}  // namespace keyway::etcd_flags
