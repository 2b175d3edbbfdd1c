// SPDX-License-Identifier: Apache-2.0
//
// Hits and memory use of the record cache under the access patterns of Kubernetes and of simple clients.
#include "kernel/mvcc/record_cache.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <string>

#include "kernel/mvcc/mvcc.h"
#include "kernel/mvcc/range_reader.h"
#include "kernel/mvcc/testing/test_support.h"
#include "kernel/mvcc/txn_run.h"

namespace keyway::mvcc {
namespace {

constexpr size_t kMiB = 1u << 20;
constexpr size_t kValueBytes = 4000;  // With its overhead, a record takes about 4 KiB.
constexpr int kLeases = 2000;         // They take 8 MiB.

// A store whose engine has each write at once. By default it keeps no recent changes, so only the cache has hits.
class CachedStore {
 public:
  explicit CachedStore(size_t cache_bytes, size_t recent_bytes = 0)
      : mvcc_({.cache_bytes = cache_bytes, .recent_bytes = recent_bytes}, &leases_) {}

  Mvcc& mvcc() { return mvcc_; }
  size_t bytes() const { return mvcc_.cache().bytes(); }
  const auto& newest() const { return *engine_.records.rbegin(); }

  // Returns whether a watch gets the previous record from memory.
  bool Put(const std::string& key, size_t value_bytes = kValueBytes) {
    TxnBuilder builder;
    builder.Put(key, std::string(value_bytes, 'v'));
    const kw_txn txn = builder.txn();
    TxnRun run(&mvcc_, txn, nullptr);
    EXPECT_EQ(run.Step(SIZE_MAX), Progress::kDone);
    const Change change = TakeChanges(&mvcc_).at(0);
    engine_.records.erase(change.prev_revision);
    engine_.records[change.revision] = change.record.view();
    mvcc_.OnStored(mvcc_.revision());
    mvcc_.DropStored(SIZE_MAX);
    return change.prev.has_value();
  }

  // Returns the number of records that were read from the engine.
  size_t Read(const kw_range& range) {
    const ReplyPtr reply(Reply::New());
    RangeReader reader(&mvcc_, range, reply.get());
    size_t misses = 0;
    for (Progress progress = Progress::kMore; progress != Progress::kDone;) {
      progress = reader.Step(1000);
      if (progress != Progress::kBlocked) continue;
      misses += reader.missing().size();
      reader.Resume(engine_.Read(reader.missing()));
    }
    EXPECT_TRUE(reader.outcome().ok());
    return misses;
  }
  size_t Get(const std::string& key) { return Read({.key = ToSlice(key)}); }
  size_t List(const std::string& prefix) {
    return Read({.key = ToSlice(prefix), .end = ToSlice(prefix + "~")});
  }

  void Create(const std::string& prefix, int count) {
    for (int i = 0; i < count; ++i) Put(prefix + std::to_string(i));
  }
  // Returns the number of records that were read from the engine.
  size_t GetAll(const std::string& prefix, int count) {
    size_t misses = 0;
    for (int i = 0; i < count; ++i) misses += Get(prefix + std::to_string(i));
    return misses;
  }

  void Wait(int seconds) {
    for (int tick = 0; tick < 10 * seconds; ++tick) mvcc_.AgeCache(100);
  }

  struct Hits {
    int leases = 0, pods = 0;
  };
  // Renews each lease once. For every fourth lease it also writes an event, creates a pod, and updates the pod that was
  // created 100 pods earlier, which then rests. A cycle takes 10 seconds.
  Hits RunCycle() {
    Hits hits;
    for (int i = 0; i < kLeases; ++i) {
      mvcc_.AgeCache(10'000 / kLeases);
      hits.leases += Put("lease/" + std::to_string(i)) ? 1 : 0;
      if (i % 4 != 0) continue;
      Put("event/" + std::to_string(pods_));
      Put("pod/" + std::to_string(pods_));
      if (pods_ >= 100) hits.pods += Put("pod/" + std::to_string(pods_ - 100)) ? 1 : 0;
      ++pods_;
    }
    return hits;
  }

 private:
  FakeLeases leases_;
  Mvcc mvcc_;
  FakeEngine engine_;
  int pods_ = 0;
};

TEST(RecordCache, ABulkWriteFillsOnlyASixteenthAndRenewsNothing) {
  CachedStore store(64 * kMiB);
  store.Create("key/", 8000);
  EXPECT_LE(store.bytes(), 4 * kMiB);
  EXPECT_EQ(store.Get("key/500"), 0u);

  store.GetAll("key/", 8000);
  ASSERT_GT(store.bytes(), 30 * kMiB);
  store.Wait(10);
  store.Create("key/", 8000);
  EXPECT_LE(store.bytes(), (4 * kMiB) + 8192);
}

TEST(RecordCache, ReleasesUnreadRecordsSoonAndReadOnesLater) {
  CachedStore store(80 * kMiB);
  store.Create("key/", 1000);
  store.Wait(20);
  EXPECT_EQ(store.mvcc().cache().count(), 1000u);
  EXPECT_EQ(store.Get("key/7"), 0u);

  store.Wait(10);
  EXPECT_EQ(store.mvcc().cache().count(), 1u);
  EXPECT_EQ(store.Get("key/8"), 1u);
  store.Wait(130);
  EXPECT_EQ(store.mvcc().cache().count(), 2u);
  store.Wait(30);
  EXPECT_EQ(store.bytes(), 0u);
}

TEST(RecordCache, ReleasesEventsAndRestingPodsButNotLeasesAlthoughAllFit) {
  CachedStore store(512 * kMiB);
  for (int cycle = 0; cycle < 2; ++cycle) store.RunCycle();
  for (int cycle = 0; cycle < 4; ++cycle) {
    EXPECT_EQ(store.RunCycle().leases, kLeases);
    store.Wait(60);
    EXPECT_LE(store.bytes(), 12 * kMiB);
  }
}

TEST(RecordCache, AListNeitherAddsRecordsNorRenewsThem) {
  CachedStore store(160 * kMiB);
  store.Create("pod/", 1500);
  for (int seconds = 0; seconds < 40; seconds += 5) {
    store.List("pod/");
    store.Wait(5);
  }
  EXPECT_EQ(store.bytes(), 0u);
  EXPECT_EQ(store.List("pod/"), 1500u);

  // The first page of a list has a limit, and the later ones may be short.
  const std::string first = "pod/20", last = "pod/21";
  EXPECT_EQ(store.Read({.key = ToSlice("pod/"), .end = ToSlice("pod0"), .limit = 500}), 500u);
  EXPECT_EQ(store.Read({.key = ToSlice(first), .end = ToSlice(last), .revision = store.mvcc().revision()}),
            11u);
  EXPECT_EQ(store.bytes(), 0u);
}

TEST(RecordCache, AShortRangeCountsAsSingleReads) {
  CachedStore store(16 * kMiB);
  store.Create("lock/", 200);
  store.Wait(40);

  EXPECT_EQ(store.List("lock/"), 200u);
  EXPECT_EQ(store.List("lock/"), 0u);
}

TEST(RecordCache, LearnsACycleThatExceedsTheBudgetOfWrites) {
  CachedStore store(16 * kMiB);  // Writes may add 1 MiB in each cycle.
  for (int cycle = 0; cycle < 24; ++cycle) store.RunCycle();
  for (int cycle = 0; cycle < 4; ++cycle) EXPECT_EQ(store.RunCycle().leases, kLeases);

  EXPECT_EQ(store.Get("event/0"), 1u);
  EXPECT_EQ(store.Get("pod/0"), 1u);
}

TEST(RecordCache, KeepsAPartOfACycleThatIsLargerThanItself) {
  CachedStore store(6 * kMiB);
  for (int cycle = 0; cycle < 40; ++cycle) store.RunCycle();

  EXPECT_GE(store.RunCycle().leases, kLeases / 2);
  EXPECT_LE(store.bytes(), 6 * kMiB);
}

TEST(RecordCache, KeepsWhatIsReadAndStaysInItsBound) {
  constexpr size_t kBytes = 10 * 4096;
  CachedStore store(kBytes);
  store.Put("hot");
  for (int i = 0; i < 50; ++i) {
    EXPECT_EQ(store.Get("hot"), 0u);
    store.Put(std::to_string(i));
    store.mvcc().TakeRead(store.newest().first, SharedBytes::Copy(store.newest().second));
    EXPECT_LE(store.bytes(), kBytes);
  }

  EXPECT_EQ(store.mvcc().cache().count(), 10u);
  EXPECT_EQ(store.Get("49"), 0u);
  EXPECT_EQ(store.Get("20"), 1u);
}

TEST(RecordCache, TakesAReadRecordInPlaceOfACycleThatHasStopped) {
  CachedStore store(kMiB);
  store.Put("cold");
  for (int cycle = 0; cycle < 30; ++cycle) {
    store.Create("lease/", 300);
    store.Wait(10);
  }
  ASSERT_GT(store.bytes(), kMiB - 8192);

  EXPECT_EQ(store.Get("cold"), 1u);
  EXPECT_EQ(store.Get("cold"), 0u);
}

TEST(RecordCache, TakesNoRecordLargerThanItself) {
  CachedStore store(1000);
  store.Put("k", 5);
  store.Put("k", 2000);

  EXPECT_EQ(store.bytes(), 0u);  // Nor does it keep the old one.
  EXPECT_EQ(store.Get("k"), 1u);
}

TEST(RecentChanges, HavePreviousRecordsOnlyForWatchesAndShrinkWhileMemoryIsShort) {
  CachedStore store(kMiB, /*recent_bytes=*/kMiB);
  store.Create("key/", 1000);
  EXPECT_GT(store.mvcc().recent().size(), 240u);
  store.Get("key/999");
  EXPECT_TRUE(store.Put("key/999"));

  store.mvcc().SetNeedsPrevious(false);
  store.Get("key/999");
  EXPECT_FALSE(store.Put("key/999"));
  EXPECT_GT(store.mvcc().recent().size(), 240u);

  store.mvcc().SetMemoryShort(true);
  store.Put("key/999");
  EXPECT_LE(store.mvcc().recent().size(), 32u);
}

TEST(RecordCacheMemoryTest, TheCacheShrinksWhileMemoryIsShort) {
  CachedStore store(16 * kMiB);
  store.Create("key", kLeases);
  store.GetAll("key", kLeases);
  ASSERT_GT(store.bytes(), 7 * kMiB);

  store.mvcc().SetMemoryShort(true);
  store.GetAll("key", kLeases);
  EXPECT_LE(store.bytes(), 2 * kMiB);

  store.mvcc().SetMemoryShort(false);
  store.GetAll("key", kLeases);
  EXPECT_GT(store.bytes(), 7 * kMiB);
}

}  // namespace
}  // namespace keyway::mvcc
