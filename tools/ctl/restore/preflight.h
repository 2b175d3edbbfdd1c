// SPDX-License-Identifier: Apache-2.0
//
// Finds the reasons for which a restore would fail halfway, or leave a cluster that refuses writes.
#pragma once

#include <cstdint>

#include "diagnose/survey.h"
#include "keyway/restore.h"
#include "rewind/plan.h"

namespace keyway::ctl {

struct Preflight {
  const Survey& survey;
  const RewindPlan& plan;
  const restore::Target& target;
  uint64_t request_bytes_max = 0;
  bool skips_quota = false;
};

// Checks the alarms, the request limit, the disk of each member that answers, and the quota.
Fault CheckBeforeRestore(const Preflight& preflight);

}  // namespace keyway::ctl
