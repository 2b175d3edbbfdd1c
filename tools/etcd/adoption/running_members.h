// SPDX-License-Identifier: Apache-2.0
//
// The part of --check-adoption that contacts the running members of etcd.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "adoption/decision.h"
#include "flags.h"

namespace keyway::etcd_flags {

struct CheckResults {
  void Add(const absl::Status& status) {
    if (!status.ok()) obstacles.emplace_back(status.message());
  }

  std::vector<std::string> obstacles, warnings, unchecked;
};

// Checks that every other voter responds at its peer URL, and that the voters have the same keys at `own.revision`.
void CheckRunningMembers(const Settings& settings, const Report& own, CheckResults* results);

}  // namespace keyway::etcd_flags
