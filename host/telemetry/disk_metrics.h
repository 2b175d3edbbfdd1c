// SPDX-License-Identifier: Apache-2.0
//
// The metrics of the disks that hold the store and the log.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "host/config/config.h"
#include "kernel/base/log.h"
#include "kernel/base/metrics.h"

namespace keyway {

// Measures the disks at each scrape, and probes them until the process exits. options[i] belongs to config.plugins[i].
void ReportDisks(const Config& config, const std::vector<Options>& options, MetricsRegistry* metrics);

// Logs and exports the directories that a reboot would lose, unless KEYWAY_TEMPORARY_DATA says that this is intended.
void ReportVolatileDisks(const Config& config, const std::vector<Options>& options, Logger* logger,
                         MetricsRegistry* metrics);

// Returns CoreDeps::measure_store_space. It leaves a reserve on the disk, because a full disk stops the member.
std::function<uint64_t()> MakeStoreSpaceGauge(const Config& config, const std::vector<Options>& options);

}  // namespace keyway
