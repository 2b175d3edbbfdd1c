// SPDX-License-Identifier: Apache-2.0
//
// What RocksDB gets of its surroundings: threads that end with the store, and a log that is the host's.
#pragma once

#include <rocksdb/env.h>
#include <rocksdb/perf_level.h>

#include <memory>

#include "keyway/plugin.hpp"
#include "merge_pace.h"

namespace keyway::storage_rocksdb {

// The default environment but for its threads: those of the default one belong to the process and are
// never joined; these are, when the environment is destroyed (after the database).
//
// Merges keep several cores busy for a minute, so what clients wait for goes first. But not before those that begin while
// they are behind: on a busy machine writes would soon wait for them. `pace` outlives this, and is told of each merge.
std::unique_ptr<rocksdb::Env> NewEnvironment(MergePace* pace);

// For the calling thread. By default RocksDB counts every comparison of keys, in thread-local storage that a loaded
// library reaches by a call; nobody reads these counters.
inline void DisablePerfCounters() { rocksdb::SetPerfLevel(rocksdb::PerfLevel::kDisable); }

// RocksDB's own log lines from warnings upwards go to keyway.log/1; no LOG files are made.
std::shared_ptr<rocksdb::Logger> NewInfoLog(const Logger& log);

}  // namespace keyway::storage_rocksdb
