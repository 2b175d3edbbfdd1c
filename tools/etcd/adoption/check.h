// SPDX-License-Identifier: Apache-2.0
//
// --check-adoption: reports what would stop an adoption, while etcd still runs. It writes nothing, and takes no lock.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "config.h"
#include "data_dir.h"

namespace keyway::etcd_flags {

// Returns what keywayd finds wrong with the plan's configuration, or an empty text. In that case, it adds
// keywayd's warnings, such as that of a CA that expires soon.
using ReviewPlan = std::function<std::string(const Plan&, std::vector<std::string>* warnings)>;

// Prints the report, and returns the exit code: 1 if there is an obstacle.
int CheckAdoption(const Settings& settings, const Outside& outside, const DataDir& data_dir,
                  const ReviewPlan& review);

}  // namespace keyway::etcd_flags
