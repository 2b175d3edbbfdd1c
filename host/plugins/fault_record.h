// SPDX-License-Identifier: Apache-2.0
//
// The file `plugin-fault` in the data directory carries the cause of a plugin's fatal fault to the next start, where
// `keywayctl doctor` sees it as a metric. It has five lines: "KWFAULT1", the plugin, its version, the function and the
// rule. The file is not synced. A torn file, or one of another version, is ignored.
#pragma once

#include <string>

#include "kernel/base/metrics.h"
#include "supervision/call_stack.h"

namespace keyway {

// Exports the record of the previous run, removes its file, and enables SaveFaultRecord(). Call it at most once.
void OpenFaultRecord(const std::string& data_dir, MetricsRegistry* metrics);

// A signal handler may call it.
void SaveFaultRecord(const supervision::PluginLabel* plugin, const char* function, const char* rule);

}  // namespace keyway
