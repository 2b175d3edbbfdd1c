// SPDX-License-Identifier: Apache-2.0
//
// The one workload of the storage tests. It drives an engine as the kernel does: a writer thread, reader threads with new
// and old views, reclaims beside the writes, and restarts. README.md lists the results that it checks.
#pragma once

#include "crash.h"
#include "kv_store_fixture.h"
#include "kv_store_view.h"

namespace keyway::validator {

// Keys sort in the order of their numbers.
std::string NumberedKey(uint64_t number);

// Returns the engine's caps and limits, or zeros if it does not start. The functions are null. The first call loads the
// engine in a child, so it must come before this process loads a library.
const kw_kv_store& ProbeStore();
// The same for the engine that a wrapper is tested around, but each call forks. Returns zeros for any other plugin.
kw_kv_store ProbeWrappedStore();

// Returns the fault that `run` throws. Its text is empty if there is none.
StoreFault CatchFault(const std::function<void()>& run);

struct WorkloadRun {
  WorkProgress* progress = nullptr;  // The store must start in a state from `durable` to `begun`.
  uint64_t last_batch = UINT64_MAX;
  std::function<void()> on_synced = [] {};
};

// The batches depend on --seed, on the current test's name and on the engine's limits. It calls ProbeStore().
std::unique_ptr<const StoreHistory> GenerateHistory(WorkloadPlan plan);

// Starts the engine, continues the workload from the state that it finds, and stops the engine.
StoreFault RunWorkload(const kw_descriptor& engine, const std::string& directory, const StoreHistory& history,
                       const WorkloadRun& run);

// Runs the whole workload in a new store without injected faults, and fails the test if a check fails.
void ExpectWorkloadPasses(WorkloadPlan plan, const kw_descriptor& (*provider)(const char*) = Provider);

class DurableKvStore : public KvStore {
 protected:
  void SetUp() override {
    if ((ProbeStore().caps & KW_KV_CAP_VOLATILE) != 0) GTEST_SKIP() << "the engine is volatile";
  }

  std::mt19937_64 random_{static_cast<uint64_t>(flags.seed)};
  std::unique_ptr<const StoreHistory> history_;
};

}  // namespace keyway::validator
