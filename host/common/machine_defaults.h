// SPDX-License-Identifier: Apache-2.0
//
// Derives the default of `io_threads` from the CPU limit, and the memory budget from the memory limit. Neither
// affects replicated state, so members may differ.
#pragma once

#include <vector>

#include "host/common/memory_budget.h"
#include "host/config/config.h"
#include "kernel/base/log.h"
#include "kernel/base/metrics.h"

namespace keyway {

// Replaces the fixed defaults in `config`. The limits are read once, and only ResizeMemoryBudget() changes them.
void ApplyMachineDefaults(Config* config, std::vector<ConfigError>* errors);

const MemoryBudget& GetMemoryBudget();
// [control] Derives the budget from a new limit.
void ResizeMemoryBudget(uint64_t limit_bytes);

// Makes the allocator keep some free memory, as the budget allows. Returning every free page at once would halve the
// rate of watch events in a burst. host/memory returns the rest later.
void ConfigureAllocator();

// Logs the limits and the derived defaults, and exports the CPU limit as a metric.
void ReportMachineDefaults(Logger* logger, MetricsRegistry* metrics);

}  // namespace keyway
