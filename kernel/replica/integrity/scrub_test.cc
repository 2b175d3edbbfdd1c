// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/integrity/scrub.h"

#include <gtest/gtest.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <random>
#include <string>
#include <utility>
#include <vector>

#include "kernel/replica/store/checkpointer.h"
#include "kernel/replica/testing/replica_test_util.h"

namespace keyway::core {
namespace {

// A member whose store holds three versions of each of its keys.
class ScrubbedMember {
 public:
  static constexpr int kKeys = 300;

  ScrubbedMember() {
    member.MakeRaft({1});
    member.Lead();
    for (int i = 0; i < 3 * kKeys; ++i) Put(i % kKeys);
    WriteBatch();
  }
  void Put(int key) {
    (void)member.raft->Propose(SharedBytes::Copy("entry"));
    member.Run();
    member.Put(std::to_string(key));
  }
  void PrepareDeletes() {
    (void)member.state.mvcc->ApplyCompact(member.state.mvcc->revision());
    while (compaction.Step()) {
    }
    member.Run();
  }
  void WriteBatch() {
    checkpointer.MaybeWrite(/*is_wanted=*/true);
    member.Run();
  }
  void CompactAll() {
    PrepareDeletes();
    while (!compaction.IsDone()) WriteBatch();
  }
  // Reads 64 records, and returns whether the scrub is still valid.
  bool StepScrub() {
    BatchJournal& journal = member.engine.journal();
    if (!std::exchange(has_started_, true)) journal.AttachReader();
    scrubber.Step(1, !journal.empty(), is_unwanted_);
    return scrubber.CountDeletedRecords(&journal);
  }
  void StartOnRecords() {
    for (int step = 0; step < 3; ++step) EXPECT_TRUE(StepScrub());
  }
  // Returns whether the store is sound.
  bool FinishScrub() {
    while (!scrubber.is_done()) EXPECT_TRUE(StepScrub());
    EXPECT_FALSE(scrubber.result().is_partial);
    return scrubber.result().digest == scrubber.result().applied.digest;
  }
  MemoryStore::Table& records() { return member.store.tables[kTableRevisions]; }

  TestMember member{1, {.steps = {.compact_deletes_per_batch = 100}}};
  Compaction compaction{member.self.config, &member.state, &member.engine, &member.lanes};
  Checkpointer checkpointer{
      {&member.self, member.raft, &member.state, &member.engine, &compaction, &member.log_lane}, [] {}};
  Scrubber scrubber{member.engine.store()};

 private:
  bool has_started_ = false;
  std::atomic<bool> is_unwanted_ = false;
};

TEST(Scrub, DoesNotHoldTheRecordsThatACompactionDeletes) {
  ScrubbedMember store;
  store.StartOnRecords();
  store.CompactAll();
  const size_t scanned_before = store.member.store.scanned_pairs;

  EXPECT_TRUE(store.FinishScrub());

  EXPECT_EQ(store.member.store.scanned_pairs - scanned_before, size_t{ScrubbedMember::kKeys});
}

TEST(Scrub, FindsAChangedRecordInALaterView) {
  ScrubbedMember store;
  store.StartOnRecords();
  store.CompactAll();

  store.records().rbegin()->second[2] ^= 1;

  EXPECT_FALSE(store.FinishScrub());
}

TEST(Scrub, FindsARecordThatVanishesDuringACompaction) {
  ScrubbedMember store;
  store.StartOnRecords();
  store.CompactAll();

  store.records().erase(store.records().begin());

  EXPECT_FALSE(store.FinishScrub());
}

TEST(Scrub, FindsARecordThatTheEngineFailedToDelete) {
  ScrubbedMember store;
  const auto old_record = *std::next(store.records().begin(), 400);
  store.StartOnRecords();
  store.CompactAll();

  ASSERT_TRUE(store.records().insert(old_record).second);

  EXPECT_FALSE(store.FinishScrub());
}

TEST(Scrub, IsVoidIfAViewHasAStateThatNoBatchHasWritten) {
  ScrubbedMember store;
  store.StartOnRecords();
  store.Put(0);
  store.WriteBatch();

  store.member.store.tables[kTableMeta][std::string(kMetaApplied)] = EncodeApplied({.index = 1'000'000});

  EXPECT_FALSE(store.StepScrub());
}

TEST(Scrub, IsVoidIfItHangsUntilTheJournalIsFull) {
  ScrubbedMember store;
  store.StartOnRecords();
  BatchJournal& journal = store.member.engine.journal();

  journal.Record({}, std::vector<mvcc::Revision>(BatchJournal::kBytesMax / sizeof(mvcc::Revision)));
  store.Put(0);
  store.WriteBatch();

  EXPECT_FALSE(store.StepScrub());
}

// A batch that is submitted may reach the engine before or after any view is opened, the first one too.
TEST(Scrub, AcceptsASoundStoreInAnyOrderOfBatchesAndViews) {
  for (uint32_t seed = 0; seed < 40; ++seed) {
    std::mt19937 random(seed);
    ScrubbedMember store;
    store.PrepareDeletes();
    while (!store.scrubber.is_done()) {
      if (random() % 3 == 0) store.Put(static_cast<int>(random() % ScrubbedMember::kKeys));
      if (random() % 8 == 0) store.PrepareDeletes();
      if (random() % 2 == 0) store.checkpointer.MaybeWrite(/*is_wanted=*/true);
      if (random() % 2 == 0) store.member.Run();
      if (random() % 2 == 0) continue;
      ASSERT_TRUE(store.StepScrub()) << "seed " << seed;
    }
    EXPECT_TRUE(store.FinishScrub()) << "seed " << seed;
  }
}

}  // namespace
}  // namespace keyway::core
