// SPDX-License-Identifier: Apache-2.0
//
// Injects power cuts, kills and I/O errors into the storage workload.
//
// The workload runs in a child that stops at its file operations. At the chosen stops, a second child must recover a whole
// batch from each state that a power cut could leave. At some stops the fault really happens, and the workload continues
// from what is left. Stops are chosen by their kind, so a rare merge gets the same faults as a common write.
#pragma once

#include "kv_store_history.h"

namespace keyway::validator {

struct FaultPlan {
  // The run ends early once it has this many batches, and the engine has removed a dozen files since the last fault.
  uint64_t batch_count_min = UINT64_MAX;
  uint64_t thorough_batches = 0;  // Each batch up to this number is checked, during and after its sync.
  bool looks_for_splits = false;  // Checks only states that keep most of a batch.
  bool crashes = false, injects_errors = false;
};

// Fails the current test at the first violation. This process must not have loaded a library.
void RunWithFaults(WorkloadPlan workload, const FaultPlan& faults);

}  // namespace keyway::validator
