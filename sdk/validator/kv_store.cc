// SPDX-License-Identifier: Apache-2.0
//
// What keyway.kv-store/1 promises while nothing fails. What one engine does beyond it is tested beside that engine.
#include <malloc.h>

#include <filesystem>
#include <thread>

#include "keyway/inner_service.hpp"
#include "keyway/store_marks.hpp"
#include "kv_store_workload.h"

namespace keyway::validator {
namespace {

namespace fs = std::filesystem;

size_t CountEntries(const char* directory) {
  return static_cast<size_t>(std::distance(fs::directory_iterator(directory), fs::directory_iterator()));
}

PROMISE(KvStore, KeepsTheContract,
        "abi.h: the rules for threads, lifetimes, result codes and errors (see RULES.md)") {
  ExpectWorkloadPasses({.batch_count = 30, .sync_interval = 4}, CheckedProvider);
}

PROMISE(KvStore, GetsWhatItsViewSaw,
        "view_open: a view is a snapshot; write: visible to views opened afterwards") {
  ExpectWorkloadPasses({.batch_count = 12, .period = 40, .sync_interval = 6});
}

PROMISE(KvStore, KeepsAnEmptyValueApartFromNone,
        "get: ptr is NULL where the key is absent; a value may be empty") {
  ExpectWorkloadPasses({.batch_count = 8, .period = 6, .sync_interval = 3, .small_value_bits = 0});
}

PROMISE(KvStore, AppliesAllOpsOfABatchInOrder, "write: applies all ops, in order") {
  ExpectWorkloadPasses({.batch_count = 32, .period = 40, .sync_interval = 16, .small_ops_max = 100});
}

// What is out of the limits never comes of the kernel; it is a way to have a batch refused.
PROMISE(KvStore, AppliesNothingOfABatchThatItRefuses, "write: applies all ops or none") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  const uint32_t longest = store_.table->key_bytes_max;
  ASSERT_GE(longest, 511u);
  ASSERT_EQ(store_.Write(Batch().Put(7, std::string(longest, '\xff'), "kept")), KW_OK) << store_.error.text;
  if (store_.Write(Batch().Put(7, "ok", "x").Put(0, std::string(longest + 1, 'k'), "x")) == KW_OK) return;
  EXPECT_TRUE(ReadTable(7) == (Pairs{{std::string(longest, '\xff'), "kept"}})) << "the refused batch changed the store";
}

PROMISE(KvStore, CursorsKeepToTheirBounds, "cursor_open: the keys of [begin, end), in both directions") {
  ExpectWorkloadPasses({.batch_count = 6, .sync_interval = 4, .small_ops_max = 60, .read_rounds = 60});
}

PROMISE(KvStore, CursorsOfOneViewGoTheirOwnWays, "cursor_open: a view may have several open cursors") {
  ExpectWorkloadPasses({.cycle = {{kAppend, 600, 10}}, .batch_count = 2, .read_rounds = 60});
}

PROMISE(KvStore, WritesTheLargestBatch, "write: accepts up to 131072 ops") {
  ExpectWorkloadPasses({.cycle = {{}, {kAppend, 131072, 1}}, .batch_count = 2});
}

PROMISE(KvStore, HoldsLargeValues, "value_bytes_max: at least 4 MiB, and values of the declared size fit") {
  ASSERT_GE(ProbeStore().value_bytes_max, 4u << 20);
  const std::vector<BatchPlan> cycle = {{kAppend, 2, (4 << 20) - 1}, {kAppend, 1, kKernelValueBytesMax}};
  ExpectWorkloadPasses({.cycle = cycle, .batch_count = 2, .period = 2, .reclaims_until = 0});
}

// A view that is kept holds back what it could still read.
PROMISE(KvStore, FreesTheViewsThatWereClosed, "view_close: frees the view's memory and disk space") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  constexpr size_t kViews = 3000;
  const auto use_views = [&](size_t count, size_t writes) {
    for (size_t i = 0; i < count && !HasFatalFailure(); ++i) {
      if (i < writes) store_.Write(Batch().Put(0, "key", std::string(4000, 'v')));
      kw_kv_view* view = store_.OpenView();
      ASSERT_NE(view, nullptr) << "view " << i
                               << ", opened after closing the previous view: " << store_.error.text;
      ASSERT_EQ(store_.Get(view, 0, {"key"}).size(), 1u);
      if (i % 2 == 0) store_.Scan(view, 1);
      store_.CloseView(view);
    }
  };
  use_views(100, 20);
  // An engine that appends grows with each write: what it takes without views is its own affair.
  const uint64_t disk_before = store_.Stats().disk_bytes;
  for (int i = 0; i < 300; ++i) store_.Write(Batch().Put(0, "key", std::string(4000, 'v')));
  const uint64_t disk_between = store_.Stats().disk_bytes,
                 alone = disk_between - std::min(disk_before, disk_between);
  use_views(kViews, 300);
  const size_t memory_before = ::mallinfo2().uordblks;
  // A merge in the background takes memory, too, but not more and more with each view.
  size_t views = 0;
  bool is_kept = true;
  while (is_kept && views < 30 * kViews) {
    use_views(kViews, 0);
    views += kViews;
    is_kept = ::mallinfo2().uordblks >= memory_before + views * 8;
  }

  EXPECT_EQ(store_.Stats().views_open, 0u);
  EXPECT_LT(CountEntries("/proc/self/fd"), kViews / 2) << "open file descriptors";
  EXPECT_FALSE(is_kept) << views << " closed views and their cursors leaked " << ::mallinfo2().uordblks - memory_before
                        << " bytes";
  EXPECT_LT(store_.Stats().disk_bytes, disk_between + alone + (1 << 20))
      << "bytes on disk, for a key of 4000 bytes";
}

PROMISE(KvStore, CountsWhatItHolds, "stats: reports the bytes on disk, the bytes in use and the open views") {
  ExpectWorkloadPasses({.cycle = {{kAppend, 100, 10'000}}, .batch_count = 3, .period = 2});
}

PROMISE(KvStore, ReadersSeeWholeBatchesWhileItWrites,
        "[read] functions may run concurrently with [store] functions") {
  ExpectWorkloadPasses({.batch_count = 100, .period = 125, .sync_interval = 40, .readers_race = true});
}

PROMISE(KvStore, KeepsEverythingOverAStop, "stop: a clean stop also preserves unsynced writes") {
  if ((ProbeStore().caps & KW_KV_CAP_VOLATILE) != 0) GTEST_SKIP() << "the engine is volatile";
  ExpectWorkloadPasses({.batch_count = 12, .period = 2, .reclaims_until = 0, .sync_interval = 5});
}

PROMISE(KvStore, LeavesItsLockFile,
        "the directory keeps the file LOCK, by which a node with [encryption] finds a store in clear text") {
  if (IsWrapper(engine())) GTEST_SKIP() << "the inner engine owns the directory";
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  if (Has(KW_KV_CAP_VOLATILE)) GTEST_SKIP() << "the engine is volatile";
  ASSERT_EQ(store_.Write(Batch().Put(1, "key", "value")), KW_OK) << store_.error.text;
  ASSERT_EQ(store_.Sync(), KW_OK) << store_.error.text;
  store_.Stop();
  if (!fs::exists(directory_) || fs::is_empty(directory_)) GTEST_SKIP() << "the engine has no files in `dir`";
  // The node also knows the files of LMDB and RocksDB.
  if (HasStoreMark(directory_) || fs::exists(directory_ + "/data.mdb") || fs::exists(directory_ + "/db/CURRENT")) return;
  FAIL() << "after stop(), the directory has data but no file LOCK, so an encrypted node would start beside this "
            "clear text: open the directory with LockedDirectory, and do not delete LOCK";
}

PROMISE(KvStore, BeginsEmptyWhenItIsVolatile, "VOLATILE: each start() begins empty") {
  if ((ProbeStore().caps & KW_KV_CAP_VOLATILE) == 0) GTEST_SKIP() << "the engine is not volatile";
  for (int start = 0; start < 2; ++start) ExpectWorkloadPasses({.batch_count = 5});
}

PROMISE(KvStore, LeavesNoThreadBehind, "stop: returns after every thread of the instance was joined") {
  // ThreadSanitizer starts a thread of its own with the first one. This one stays, so that it is counted each time.
  const std::jthread first([](std::stop_token stop) {
    while (!stop.stop_requested()) std::this_thread::sleep_for(std::chrono::milliseconds(10));
  });
  engine();  // A thread that the library starts when it is loaded belongs to no instance.
  const size_t before = CountEntries("/proc/self/task");
  for (int round = 0; round < 3; ++round) {
    ASSERT_EQ(Open(), KW_OK) << store_.error.text;
    for (int i = 0; i < 20; ++i) {
      ASSERT_EQ(store_.Write(Batch().Put(1, std::to_string(i), std::string(1000, 'v'))), KW_OK);
      ASSERT_EQ(store_.Sync(), KW_OK);
    }
    store_.Stop();
    // The system needs a moment to forget a thread that was joined.
    for (int i = 0; i < 10'000 && CountEntries("/proc/self/task") != before; ++i) {
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    ASSERT_EQ(CountEntries("/proc/self/task"), before);
  }
}

PROMISE(KvStore, MakesACopyThatCanBeOpened, "checkpoint: writes a usable copy into an empty directory") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  if (!Has(KW_KV_CAP_CHECKPOINT)) GTEST_SKIP() << "the engine does not support checkpoint";
  Batch batch;
  for (int i = 0; i < 500; ++i) batch.Put(3, "k" + std::to_string(i), std::string(1000, 'c'));
  ASSERT_EQ(store_.Write(batch), KW_OK);
  const Pairs original = ReadTable(3);
  const std::string copy = Scratch() + "/copy";
  fs::create_directory(copy);
  fs::permissions(copy, fs::perms::owner_all);

  ASSERT_EQ(store_.Checkpoint(copy), KW_OK);
  EXPECT_NE(store_.Checkpoint(copy), KW_OK) << "a checkpoint into a directory that is not empty";
  EXPECT_NE(store_.Checkpoint(Scratch() + "/none/none"), KW_OK) << "a checkpoint into a missing directory";
  ASSERT_EQ(store_.Write(Batch().Put(3, "later", "x").DeleteRange(3, "k", "l")), KW_OK);
  ASSERT_EQ(store_.Sync(), KW_OK);

  ASSERT_EQ(store_.Open(engine(), {{"dir", copy}}), KW_OK) << store_.error.text;
  EXPECT_TRUE(ReadTable(3) == original) << "the copy differs from the store";
}

PROMISE(KvStore, GivesDiskSpaceBack, "reclaim: returns unused disk space to the file system") {
  if ((ProbeStore().caps & KW_KV_CAP_RECLAIM) == 0) GTEST_SKIP() << "the engine does not support reclaim";
  ExpectWorkloadPasses({.cycle = {{kAppend, 10, 1 << 20}, {kKeepNewest, 2}}, .batch_count = 2});
  if (HasFailure()) return;
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  ASSERT_EQ(store_.Reclaim(), KW_OK);
  EXPECT_LT(store_.Stats().disk_bytes, 3u << 20) << "bytes on disk, for two values of 1 MiB";
  EXPECT_TRUE(Has(KW_KV_CAP_VOLATILE) || store_.Stats().live_bytes > 1u << 20) << "live_bytes must count both values";
}

PROMISE(KvStore, BehavesLikeAMap,
        "keyway.kv-store/1: random operations give the same results as an ordered map") {
  ExpectWorkloadPasses({.batch_count = 90, .period = 40, .sync_interval = 6});
}

PROMISE(KvStore, AnswersAsTheShippedEngine,
        "larger batches and values give the results of the model that the bundled engines follow") {
  ExpectWorkloadPasses({.batch_count = 30, .sync_interval = 4, .small_ops_max = 120, .small_value_bits = 17});
}

class KvStoreScale : public KvStore {};

PROMISE(KvStoreScale, AppliesLargeBatchesAndRangeDeletesWhole,
        "write: applies all ops or none, however many keys the batch or a DELETE_RANGE covers") {
  const std::vector<BatchPlan> cycle = {{kAppend, kKernelBatchOps, 30}, {}, {kKeepNewest, 10}};
  ExpectWorkloadPasses({.cycle = cycle, .batch_count = 3});
}

PROMISE(KvStoreScale, KeepsItsSnapshotsDuringLongScans,
        "view_open: a view stays a snapshot during long scans, merges and reclaim, beside dozens of other "
        "views") {
  std::vector<BatchPlan> cycle(20);
  for (size_t i = 1; i < cycle.size(); i += 2) cycle[i] = {kOverwrite, 500, 4000};
  cycle[0] = {kAppend, kKernelBatchOps, 30};
  cycle[10] = {kDeleteNewest, 70'000};
  ExpectWorkloadPasses({.cycle = cycle, .batch_count = 20, .period = 25});
}

PROMISE(KvStoreScale, KeepsAViewOverManyWrites, "view_open: a view stays a snapshot, however many writes follow") {
  InstallIoHook(directory_, [](const IoEvent&) { return 0; });  // Real fsyncs would only cost time.
  ExpectWorkloadPasses({.batch_count = 1100, .period = 1400, .sync_interval = 50, .small_ops_max = 3});
}

PROMISE(KvStoreScale, ReportsTheSpaceInUse,
        "stats: the bytes on disk and in use follow puts, overwrites, deletes and restarts") {
  const std::vector<BatchPlan> cycle = {  // A restart follows the fifth batch.
      {kAppend, 2100, 2048}, {}, {kAppend, 4, 1 << 20}, {}, {},
      {kOverwrite, 4, 1 << 20}, {kDeleteNewest, 4}, {kKeepNewest, 1}, {}, {}};
  ExpectWorkloadPasses({.cycle = cycle, .batch_count = 10, .period = 5, .small_ops_max = 3, .ends_almost_empty = true});
}

}  // namespace
}  // namespace keyway::validator
