// SPDX-License-Identifier: Apache-2.0
//
// Applies the commands of an online restore (keyway/restore.h):
//
//   open --FREEZE--> frozen --START--> restoring --WRITE, any number--> restoring --FINISH or ABORT--> open
//
// ABORT also opens a frozen cluster. Each command names the cluster's history and its run, so a command that was delayed
// has no effect once another run has taken over. FREEZE, START and WRITE may be repeated.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "kernel/state/state.h"

namespace keyway::core {

struct RestoreStep {
  uint64_t action = 0;  // From KW_RESTORE_FREEZE on.
  std::string_view body;
  uint64_t epoch = 0;   // Of the last applied entry.
  uint64_t now_ms = 0;  // It matters only to the leader's clocks for leases.
};

// Returns why the step is refused, in which case nothing has changed. The result is the same on every member.
[[nodiscard]] std::string ApplyRestoreStep(const RestoreStep& step, State* state);

}  // namespace keyway::core
