// SPDX-License-Identifier: Apache-2.0
//
// Runs the storage workload with kills, a full disk and power cuts.
#include <sys/mount.h>
#include <sys/resource.h>

#include <csignal>
#include <filesystem>

#include "kv_store_faults.h"
#include "kv_store_workload.h"

namespace keyway::validator {
namespace {

class KvStoreCrash : public DurableKvStore {};

// Unlike the kills of the power cut tests, these also land between two file operations.
PROMISE(KvStoreCrash, ComesBackAsOfAWholeBatchAfterKill,
        "after a crash, the store ends with a whole batch, no older than the last sync") {
  constexpr uint64_t kRounds = 10, kRoundBatches = 30;
  history_ = GenerateHistory({.batch_count = kRounds * kRoundBatches, .period = 50, .sync_interval = 2});
  WorkProgress progress;
  for (uint64_t round = 0; round < kRounds && !HasFailure(); ++round) {
    const uint64_t last = progress.durable + kRoundBatches;
    progress.durable = RunUntilCrash(End::kKill, directory_, progress.durable, 10, &random_, [&](const auto& tell) {
      const WorkloadRun run = {&progress, last, [&] { tell(progress.durable); }};
      const StoreFault fault = RunWorkload(engine(), directory_, *history_, run);
      if (!fault.text.empty()) return fault.text + "; after " + std::to_string(round) + " kills";
      for (;;) ::pause();
    });
    progress.begun = last;
  }
}

class KvStoreFullDisk : public DurableKvStore {
 protected:
  // The period is so long that no restart meets the full disk.
  void Try(size_t value_bytes, const std::function<void()>& free_space) {
    history_ = GenerateHistory({.cycle = {{}, {kAppend, 1, value_bytes}}, .batch_count = 200, .period = 1000});
    WorkProgress progress;
    StoreFault fault = RunWorkload(engine(), directory_, *history_, {&progress});
    ASSERT_EQ(fault.code, KW_RESOURCE_EXHAUSTED) << (fault.text.empty() ? "no write or sync failed" : fault.text);
    EXPECT_GT(progress.durable.load(), 0u) << fault.text;
    free_space();
    // The second start reads what was written behind the refused batch.
    for (const uint64_t last : {progress.begun + 2, uint64_t{0}}) {
      fault = RunWorkload(engine(), directory_, *history_, {&progress, last});
      if (!fault.text.empty()) FAIL() << fault.text << "; after the disk had been full";
    }
  }
};

PROMISE(KvStoreFullDisk, KeepsWhatWasSynced,
        "write: returns RESOURCE_EXHAUSTED and applies nothing when the disk is full") {
  const std::string place = Scratch() + "/small";  // The mount ends with the test's namespace.
  std::filesystem::create_directory(place);
  if (::mount("tmpfs", place.c_str(), "tmpfs", 0, "size=8m,mode=0700") != 0) {
    GTEST_SKIP() << "mounting a small file system needs root";
  }
  directory_ = place + "/store";
  Try(600'000, [&] { ::mount("tmpfs", place.c_str(), "tmpfs", MS_REMOUNT, "size=256m"); });
}

PROMISE(KvStoreFullDisk, KeepsWhatWasSyncedWhenFilesMayNotGrow,
        "write: the same applies when a file reaches its size limit") {
  std::signal(SIGXFSZ, SIG_IGN);
  rlimit before = {};
  ::getrlimit(RLIMIT_FSIZE, &before);
  const rlimit small = {2 << 20, before.rlim_max};
  ::setrlimit(RLIMIT_FSIZE, &small);
  Try(3'000'000, [&] { ::setrlimit(RLIMIT_FSIZE, &before); });
}

class KvStorePowerCut : public DurableKvStore {};

PROMISE(KvStorePowerCut, KeepsSmallBatches, "sync: on KW_OK every earlier write survives power loss") {
  RunWithFaults({.batch_count = 160, .period = 40, .small_ops_max = 12},
                {.batch_count_min = 48, .thorough_batches = 16, .crashes = true});
}

PROMISE(KvStorePowerCut, NeverSplitsABatchOfManyOps,
        "write: after a crash, a batch is whole or absent, however many ops or deleted keys it has") {
  const std::vector<BatchPlan> cycle = {{}, {kAppend, kKernelBatchOps, 6}, {kKeepNewest, 1}};
  RunWithFaults({.cycle = cycle, .batch_count = 3}, {.looks_for_splits = true});
}

PROMISE(KvStorePowerCut, NeverSplitsABatchOfManyBytes,
        "write: after a crash, a batch is whole or absent, however many bytes it has") {
  const uint64_t bytes = std::clamp<uint64_t>(ProbeStore().value_bytes_max, 4 << 20, kKernelValueBytesMax);
  const std::vector<BatchPlan> cycle = {{}, {kAppend, kKernelValueBytesMax / bytes, bytes}};
  RunWithFaults({.cycle = cycle, .batch_count = 2}, {.looks_for_splits = true});
}

PROMISE(KvStorePowerCut, KeepsSyncedWritesWhileItRotatesAndMergesFiles,
        "sync: earlier writes survive power loss and I/O errors, whichever file holds them by now; new and "
        "renamed files need an fsync of their directory") {
  // A cycle writes 18 MiB.
  const std::vector<BatchPlan> cycle = {
      {kAppend, 64, 16 << 10}, {}, {kAppend, 64, 128 << 10}, {kDeleteNewest, 48},
      {kAppend, 64, 32 << 10}, {kOverwrite, 48, 64 << 10}, {kAppend, 64, 64 << 10},
      {kKeepNewest, 32}};
  RunWithFaults({.cycle = cycle, .batch_count = 104, .period = 11, .reclaims_until = 11, .small_ops_max = 60},
                {.batch_count_min = 32, .crashes = true, .injects_errors = true});
}

}  // namespace
}  // namespace keyway::validator
