// SPDX-License-Identifier: Apache-2.0
//
// Runs the watchdog of lib/supervision for a node, with the deadlines of [check].
#pragma once

#include "host/config/config.h"
#include "kernel/base/log.h"
#include "kernel/base/metrics.h"

namespace keyway {

// The watchdog runs until the process ends, so `logger` and `metrics` must live as long. Call InstallLastWords() first.
void StartPluginWatchdog(const Config& config, Logger* logger, MetricsRegistry* metrics);

}  // namespace keyway
