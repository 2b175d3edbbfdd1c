// SPDX-License-Identifier: Apache-2.0
//
// What keyway.kv-store/1 promises while nothing fails. What one engine does beyond it is tested beside that engine.
#include <malloc.h>

#include <atomic>
#include <filesystem>
#include <random>
#include <thread>

#include "kv_store_fixture.h"
#include "kv_store_steps.h"
#include "kv_store_workload.h"

namespace keyway::validator {
namespace {

namespace fs = std::filesystem;

PROMISE(KvStore, KeepsTheContract,
        "abi.h: the rules for threads, lifetimes, result codes and errors (see RULES.md)") {
  StorePlayer player(CheckedProvider(KW_KV_STORE), directory_);
  for (const Step& step : RandomSteps(static_cast<uint64_t>(flags.seed), 150, 1)) player.Do(step);
  player.Do({Step::kReopen});
}

PROMISE(KvStore, GetsWhatItsViewSaw,
        "view_open: a view is a snapshot; write: visible to views opened afterwards") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  ASSERT_EQ(store_.Write(Batch().Put(1, "a", "1").Put(1, "b", "").Put(2, "a", "two").Delete(1, "zz")), KW_OK)
      << store_.error.text;
  ASSERT_EQ(store_.Sync(), KW_OK) << store_.error.text;
  kw_kv_view* before = store_.OpenView();
  ASSERT_EQ(store_.Write(Batch().Put(1, "a", "1*").Delete(1, "b").Put(1, "c", "3").Delete(1, "c")), KW_OK);
  kw_kv_view* after = store_.OpenView();

  const std::vector<std::string> keys = {"a", "b", "c"};
  using Values = std::vector<std::optional<std::string>>;
  EXPECT_EQ(store_.Get(before, 1, keys), (Values{"1", "", {}}));
  EXPECT_EQ(store_.Get(after, 1, keys), (Values{"1*", {}, {}}));
  EXPECT_EQ(store_.Get(before, 2, keys), (Values{"two", {}, {}}));
  EXPECT_EQ(store_.Get(before, 1, {}), Values{});
  store_.CloseView(before);
  store_.CloseView(after);
}

PROMISE(KvStore, KeepsAnEmptyValueApartFromNone,
        "get: ptr is NULL where the key is absent; a value may be empty") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  ASSERT_EQ(store_.Write(Batch().Put(0, "empty", "")), KW_OK);
  for (const bool synced : {false, true}) {
    if (synced) {
      ASSERT_EQ(store_.Sync(), KW_OK);
    }
    kw_kv_view* view = store_.OpenView();
    EXPECT_EQ(store_.Get(view, 0, {"empty", "none"}),
              (std::vector<std::optional<std::string>>{"", std::nullopt}));
    kw_kv_cursor* cursor = nullptr;
    ASSERT_EQ(store_.table->cursor_open(store_.plugin(), view, 0, {}, {}, 0, &cursor, &store_.error), KW_OK);
    kw_kv_pair pair = {};
    size_t count = 0;
    ASSERT_EQ(store_.table->cursor_next(store_.plugin(), cursor, &pair, 1, &count, &store_.error), KW_OK);
    ASSERT_EQ(count, 1u);
    EXPECT_NE(pair.value.ptr, nullptr);
    EXPECT_EQ(pair.value.len, 0u);
    store_.table->cursor_close(store_.plugin(), cursor);
    store_.CloseView(view);
  }
}

PROMISE(KvStore, AppliesAllOpsOfABatchInOrder, "write: applies all ops, in order") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  ASSERT_EQ(store_.Write(Batch().Put(0, "a", "0").Put(0, "b", "0").Put(0, "c", "0").Put(1, "b", "other")),
            KW_OK);

  ASSERT_EQ(store_.Write(Batch()
                             .Put(0, "b", "lost")
                             .DeleteRange(0, "a", "c")
                             .Put(0, "a", "1")
                             .Delete(0, "a")
                             .Put(0, "aa", "2")
                             .DeleteRange(0, "z", "b")  // Turned round: nothing.
                             .DeleteRange(0, "c", "c")  // Empty: nothing.
                             .Put(0, "d", "3")
                             .DeleteRange(0, "d", "")  // To the end of this table only.
                             .Put(0, "e", "4")),
            KW_OK)
      << store_.error.text;

  Model model;
  model[0] = {{"aa", "2"}, {"c", "0"}, {"e", "4"}};
  model[1] = {{"b", "other"}};
  ExpectEqual(model);
}

// What is out of the limits never comes of the kernel; it is a way to have a batch refused.
PROMISE(KvStore, AppliesNothingOfABatchThatItRefuses, "write: applies all ops or none") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  const uint32_t longest = store_.table->key_bytes_max;
  ASSERT_GE(longest, 511u);
  ASSERT_EQ(store_.Write(Batch().Put(7, std::string(longest, '\xff'), "kept")), KW_OK) << store_.error.text;
  Model model;
  model[7][std::string(longest, '\xff')] = "kept";

  if (store_.Write(Batch().Put(0, "ok", "x").Put(0, std::string(longest + 1, 'k'), "x")) != KW_OK) {
    ExpectEqual(model);
  }
}

PROMISE(KvStore, CursorsKeepToTheirBounds, "cursor_open: the keys of [begin, end), in both directions") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  Batch batch;
  for (const char* key : {"a", "b", "b\xff", "c", "\xff"}) batch.Put(3, key, key);
  batch.Put(2, "b", "below").Put(4, "b", "above");
  batch.Put(3, std::string("b\0", 2), "zero");
  ASSERT_EQ(store_.Write(batch), KW_OK);
  kw_kv_view* view = store_.OpenView();
  const auto keys = [&](std::string_view begin, std::string_view end, bool descending) {
    std::string out;
    for (const auto& [key, value] : store_.Scan(view, 3, begin, end, descending, 2)) out += value + " ";
    return out;
  };

  EXPECT_EQ(keys("", "", false), "a b zero b\xff c \xff ");
  EXPECT_EQ(keys("", "", true), "\xff c b\xff zero b a ");
  EXPECT_EQ(keys("b", "c", false), "b zero b\xff ");
  EXPECT_EQ(keys("b", "c", true), "b\xff zero b ");
  EXPECT_EQ(keys("bb", "", false), "b\xff c \xff ");
  EXPECT_EQ(keys("", "bb", true), "zero b a ");
  EXPECT_EQ(keys("c", "c", false), "");
  EXPECT_EQ(keys("c", "b", false), "");
  EXPECT_EQ(keys("c", "b", true), "");
  EXPECT_EQ(keys("d", "e", true), "");
  EXPECT_TRUE(store_.Scan(view, 5).empty());
  store_.CloseView(view);
}

PROMISE(KvStore, CursorsOfOneViewGoTheirOwnWays, "cursor_open: a view may have several open cursors") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  ASSERT_EQ(
      store_.Write(Batch().Put(1, "a", "").Put(1, "b", "").Put(1, "c", "").Put(2, "x", "").Put(2, "y", "")),
      KW_OK);
  kw_kv_view* const view = store_.OpenView();
  kw_kv_cursor* cursors[3] = {};  // Up, down, and of another table.
  for (uint32_t i = 0; i < 3; ++i) {
    ASSERT_EQ(store_.table->cursor_open(store_.plugin(), view, i == 2 ? 2 : 1, {}, {}, i == 1, &cursors[i],
                                        &store_.error),
              KW_OK);
  }

  std::string seen;
  for (int round = 0; round < 4; ++round) {
    for (kw_kv_cursor* const cursor : cursors) {
      kw_kv_pair pair = {};
      size_t count = 0;
      ASSERT_EQ(store_.table->cursor_next(store_.plugin(), cursor, &pair, 1, &count, &store_.error), KW_OK);
      seen += count == 0 ? "-" : std::string(View(pair.key));
    }
  }

  EXPECT_EQ(seen, "acxbbyca----") << "the keys that three interleaved cursors returned";
  for (kw_kv_cursor* const cursor : cursors) store_.table->cursor_close(store_.plugin(), cursor);
  store_.CloseView(view);
}

PROMISE(KvStore, WritesTheLargestBatch, "write: accepts up to 131072 ops") {
  constexpr size_t kOps = 131072;
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  Batch batch;
  for (size_t i = 0; i < kOps; ++i) batch.Put(0, std::to_string(1000000 + i), "v");

  ASSERT_EQ(store_.Write(batch), KW_OK) << store_.error.text;

  kw_kv_view* const view = store_.OpenView();
  EXPECT_EQ(store_.Scan(view, 0, {}, {}, false, 256).size(), kOps)
      << "the number of keys after one large write";
  store_.CloseView(view);
}

PROMISE(KvStore, HoldsLargeValues, "value_bytes_max: at least 4 MiB, and values of the declared size fit") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  Model model;
  Batch batch;
  ASSERT_GE(store_.table->value_bytes_max, 4u << 20);
  for (const uint64_t bytes : {kKernelValueBytesMax, uint64_t{(4 << 20) - 1}}) {
    batch.Put(1, "big" + std::to_string(bytes), RandomBytes(bytes, std::min(bytes, store_.table->value_bytes_max)));
  }
  for (int i = 0; i < 200; ++i) batch.Put(1, "mid" + std::to_string(i), std::string(20000 + i, 'm'));
  batch.ApplyTo(&model);
  ASSERT_EQ(store_.Write(batch), KW_OK) << store_.error.text;
  ASSERT_EQ(store_.Sync(), KW_OK) << store_.error.text;
  for (const bool reopened : {false, true}) {
    if (reopened) {
      if (Has(KW_KV_CAP_VOLATILE)) break;
      ASSERT_EQ(Open(), KW_OK) << store_.error.text;
    }
    kw_kv_view* view = store_.OpenView();
    ExpectEqual(view, model);
    std::vector<std::string> keys;
    for (const auto& [key, value] : model[1]) keys.push_back(key);
    const auto values = store_.Get(view, 1, keys);
    ASSERT_EQ(values.size(), keys.size()) << store_.error.text;
    for (size_t i = 0; i < keys.size(); ++i) ASSERT_TRUE(values[i] == model[1][keys[i]]) << keys[i];
    store_.CloseView(view);
  }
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
  EXPECT_FALSE(is_kept) << views << " closed views leaked " << ::mallinfo2().uordblks - memory_before
                        << " bytes";
  EXPECT_LT(store_.Stats().disk_bytes, disk_between + alone + (1 << 20))
      << "bytes on disk, for a key of 4000 bytes";
}

PROMISE(KvStore, CountsWhatItHolds, "stats: reports the bytes on disk, the bytes in use and the open views") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  ASSERT_EQ(store_.Write(Batch().Put(1, "a", std::string(10000, 'v'))), KW_OK);
  ASSERT_EQ(store_.Sync(), KW_OK);
  kw_kv_view* one = store_.OpenView();
  kw_kv_view* two = store_.OpenView();

  const kw_kv_stats stats = store_.Stats();

  EXPECT_EQ(store_.code, KW_OK) << store_.error.text;
  EXPECT_EQ(stats.views_open, 2u);
  if (!Has(KW_KV_CAP_VOLATILE)) {
    EXPECT_GT(stats.live_bytes, 0u);
    EXPECT_LE(stats.live_bytes, stats.disk_bytes);
  }
  store_.CloseView(one);
  store_.CloseView(two);
  EXPECT_EQ(store_.Stats().views_open, 0u);
}

void ReadUntil(const std::atomic<bool>& is_done, Store* store, std::atomic<uint64_t>* reads) {
  played_thread = KW_THREAD_READ;
  kw_error error = NoError();
  const std::string key = "n";
  const kw_slice slice = Slice(key);
  while (!is_done) {
    kw_kv_view* view = nullptr;
    ASSERT_EQ(store->table->view_open(store->plugin(), &view, &error), KW_OK) << error.text;
    std::string seen[3];
    for (uint32_t table = 0; table < 3; ++table) {
      kw_slice value;
      ASSERT_EQ(store->table->get(store->plugin(), view, table, &slice, 1, &value, &error), KW_OK);
      seen[table] = View(value);
    }
    store->table->view_close(store->plugin(), view);
    ASSERT_EQ(seen[0], seen[1]);
    ASSERT_EQ(seen[0], seen[2]);
    *reads += 1;
  }
}

PROMISE(KvStore, ReadersSeeWholeBatchesWhileItWrites,
        "[read] functions may run concurrently with [store] functions") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  std::atomic<bool> is_done = false;
  std::atomic<uint64_t> reads = 0;
  ASSERT_EQ(store_.Write(Batch().Put(0, "n", "0").Put(1, "n", "0").Put(2, "n", "0")), KW_OK);
  std::vector<std::thread> readers;
  for (int i = 0; i < 2; ++i) readers.emplace_back([&] { ReadUntil(is_done, &store_, &reads); });
  // An engine in memory is done before the readers have begun: it goes on until they have read.
  for (int i = 1; (i <= 300 || reads < 100) && !HasFailure(); ++i) {
    const std::string number = std::to_string(i);
    EXPECT_EQ(store_.Write(Batch().Put(0, "n", number).Put(1, "n", number).Put(2, "n", number)), KW_OK);
    if (i % 20 == 0) {
      EXPECT_EQ(store_.Sync(), KW_OK);
    }
  }
  is_done = true;
  for (std::thread& reader : readers) reader.join();
}

PROMISE(KvStore, KeepsEverythingOverAStop, "stop: a clean stop also preserves unsynced writes") {
  Model model;
  for (int round = 0; round < 4; ++round) {
    ASSERT_EQ(Open(), KW_OK) << store_.error.text;
    if (Has(KW_KV_CAP_VOLATILE)) GTEST_SKIP() << "the engine is volatile";
    ExpectEqual(model);
    Batch batch;
    for (int i = 0; i < 100; ++i) batch.Put(i % 8, std::to_string(round * 100 + i), std::string(i, 'r'));
    batch.DeleteRange(round, "1", "2");
    batch.ApplyTo(&model);
    ASSERT_EQ(store_.Write(batch), KW_OK);
    store_.Stop();
  }
}

PROMISE(KvStore, BeginsEmptyWhenItIsVolatile, "VOLATILE: each start() begins empty") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  if (!Has(KW_KV_CAP_VOLATILE)) GTEST_SKIP() << "the engine is not volatile";
  ASSERT_EQ(store_.Write(Batch().Put(0, "key", "value")), KW_OK);
  ASSERT_EQ(store_.Sync(), KW_OK);
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  ExpectEqual({});
}

size_t ThreadCount() {
  const auto tasks = fs::directory_iterator("/proc/self/task");
  return static_cast<size_t>(std::distance(begin(tasks), end(tasks)));
}

PROMISE(KvStore, LeavesNoThreadBehind, "stop: returns after every thread of the instance was joined") {
  // ThreadSanitizer starts a thread of its own with the first one. This one stays, so that it is counted each time.
  const std::jthread first([](std::stop_token stop) {
    while (!stop.stop_requested()) std::this_thread::sleep_for(std::chrono::milliseconds(10));
  });
  const size_t before = ThreadCount();
  for (int round = 0; round < 3; ++round) {
    ASSERT_EQ(Open(), KW_OK) << store_.error.text;
    for (int i = 0; i < 20; ++i) {
      ASSERT_EQ(store_.Write(Batch().Put(1, std::to_string(i), std::string(1000, 'v'))), KW_OK);
      ASSERT_EQ(store_.Sync(), KW_OK);
    }
    store_.Stop();
    // The system needs a moment to forget a thread that was joined.
    for (int i = 0; i < 10'000 && ThreadCount() != before; ++i) {
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    ASSERT_EQ(ThreadCount(), before);
  }
}

PROMISE(KvStore, MakesACopyThatCanBeOpened, "checkpoint: writes a usable copy into an empty directory") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  if (!Has(KW_KV_CAP_CHECKPOINT)) GTEST_SKIP() << "the engine does not support checkpoint";
  Batch batch;
  Model model;
  for (int i = 0; i < 500; ++i) batch.Put(3, "k" + std::to_string(i), std::string(1000, 'c'));
  batch.ApplyTo(&model);
  ASSERT_EQ(store_.Write(batch), KW_OK);
  const std::string copy = Scratch() + "/copy";
  fs::create_directory(copy);
  fs::permissions(copy, fs::perms::owner_all);

  ASSERT_EQ(store_.Checkpoint(copy), KW_OK);
  EXPECT_NE(store_.Checkpoint(copy), KW_OK) << "a checkpoint into a directory that is not empty";
  EXPECT_NE(store_.Checkpoint(Scratch() + "/none/none"), KW_OK) << "a checkpoint into a missing directory";
  ASSERT_EQ(store_.Write(Batch().Put(3, "later", "x").DeleteRange(3, "k", "l")), KW_OK);
  ASSERT_EQ(store_.Sync(), KW_OK);

  ASSERT_EQ(store_.Open(engine(), {{"dir", copy}}), KW_OK) << store_.error.text;
  ExpectEqual(model);
}

PROMISE(KvStore, GivesDiskSpaceBack, "reclaim: returns unused disk space to the file system") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  if (!Has(KW_KV_CAP_RECLAIM)) GTEST_SKIP() << "the engine does not support reclaim";
  std::mt19937_64 random(3);
  for (int i = 0; i < 10; ++i) {
    std::string value(1 << 20, 0);
    for (char& c : value) c = static_cast<char>(random());
    ASSERT_EQ(store_.Write(Batch().Put(1, std::to_string(i), value)), KW_OK);
    ASSERT_EQ(store_.Sync(), KW_OK);
  }
  ASSERT_EQ(store_.Write(Batch().DeleteRange(1, "1", "")), KW_OK);
  ASSERT_EQ(store_.Sync(), KW_OK);

  ASSERT_EQ(store_.Reclaim(), KW_OK);

  EXPECT_LT(store_.Stats().disk_bytes, 2u << 20) << "bytes on disk, for one value of 1 MiB";
  kw_kv_view* view = store_.OpenView();
  EXPECT_EQ(store_.Scan(view, 1).size(), 1u);
  store_.CloseView(view);
}

}  // namespace
}  // namespace keyway::validator
