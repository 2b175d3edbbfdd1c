// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/store/compaction.h"

#include <gtest/gtest.h>

#include "kernel/replica/testing/replica_test_util.h"

namespace keyway::core {
namespace {

class CompactionTest : public testing::Test {
 protected:
  static CoreConfig SmallSteps() {
    CoreConfig config;
    config.steps.compact_deletes_per_batch = 4;
    config.steps.compact_keys_per_turn = 3;
    return config;
  }
  CompactionTest() {
    for (int round = 0; round < 3; ++round) {
      for (const char* key : {"a", "b", "c", "d"}) member_.Put(key);
    }
    EXPECT_TRUE(state_.mvcc->ApplyCompact(state_.mvcc->revision()).ok());
  }
  void StepAll() {
    while (compaction_.Step()) {
    }
  }

  TestMember member_{1, SmallSteps()};
  State& state_ = member_.state;
  Compaction compaction_{member_.self.config, &state_, &member_.engine, &member_.lanes};
};

// A crash between two batches must leave no put without the delete behind it.
TEST_F(CompactionTest, DeletesTheOldestVersionsFirstInBoundedBatches) {
  const uint64_t before = state_.digest();
  state_.changes = {};  // As if they were written.

  StepAll();
  member_.Run();

  std::vector<std::string> deleted;
  std::vector<size_t> batches;
  while (compaction_.HasDeletes()) {
    EXPECT_FALSE(compaction_.IsDone());
    compaction_.TakeDeletes();
    std::string memory;
    const StoreBatch batch = std::exchange(state_.changes, {});
    for (const kw_kv_op& op : batch.Ops(&memory)) {
      if (op.kind == KW_KV_DELETE) deleted.emplace_back(ToView(op.key));
    }
    batches.push_back(deleted.size());
  }
  EXPECT_EQ(batches, (std::vector<size_t>{4, 8}));
  EXPECT_TRUE(std::is_sorted(deleted.begin(), deleted.end()));
  EXPECT_TRUE(compaction_.IsDone());
  EXPECT_EQ(state_.digest(), before + compaction_.removed_digest());
}

TEST_F(CompactionTest, IsNotOutrunByTheWritesOfItsOwnBatch) {
  state_.changes = {};
  StepAll();
  member_.Run();
  for (int i = 0; i < 3; ++i) member_.Put("a");

  EXPECT_EQ(compaction_.TakeDeletes(), 4u + 3u);
}

TEST_F(CompactionTest, ALargeWriteDoesNotTakeAllDeletesInOneTurn) {
  for (int i = 0; i < 100; ++i) member_.Put("a");
  ASSERT_TRUE(state_.mvcc->ApplyCompact(state_.mvcc->revision()).ok());
  StepAll();
  member_.Run();

  EXPECT_EQ(compaction_.TakeDeletes(), kDeleteSharesMax * 4);
}

TEST_F(CompactionTest, LeavesWhatAReadUnderWayMayNeed) {
  member_.engine.Read<int>(
      Lane::kRead, [](int*) {}, [](int*) {});
  StepAll();
  member_.lanes.RunLast();

  EXPECT_FALSE(compaction_.HasDeletes());
  member_.Run();
  EXPECT_TRUE(compaction_.HasDeletes());
}

TEST_F(CompactionTest, ForgetsWhatASnapshotReplaces) {
  StepAll();

  ++state_.epoch;
  compaction_.Clear();
  member_.Run();  // The sort of before ends.

  EXPECT_FALSE(compaction_.HasDeletes());
}

// Of a store that is filled first.
class LargeCompaction {
 public:
  explicit LargeCompaction(const StepSizes& steps) : member(1, {.steps = steps}) {}

  void CompactAll() { EXPECT_TRUE(member.state.mvcc->ApplyCompact(member.state.mvcc->revision()).ok()); }
  // The main revisions that each write to the engine deletes.
  std::vector<std::vector<int64_t>> Batches() {
    std::vector<std::vector<int64_t>> batches;
    while (!compaction.IsDone()) {
      compaction.Step();
      member.Run();
      if (!compaction.HasDeletes()) continue;
      compaction.TakeDeletes();
      std::string memory;
      const StoreBatch batch = std::exchange(member.state.changes, {});
      batches.emplace_back();
      for (const kw_kv_op& op : batch.Ops(&memory)) {
        if (op.kind == KW_KV_DELETE) batches.back().push_back(mvcc::DecodeRevisionKey(ToView(op.key)).main);
      }
    }
    return batches;
  }

  TestMember member;
  Compaction compaction{member.self.config, &member.state, &member.engine, &member.lanes};
};

// Those of some keys at a time lie on all pages: 30 million versions in a store of 4 GB wrote 44 GB and more.
TEST(Compaction, GoesOverTheEngineOnceAlsoIfItSortsInParts) {
  LargeCompaction store({.compact_keys_per_turn = 1, .compact_deletes_per_sort = 5});
  for (int round = 0; round < 4; ++round) {
    for (const char* key : {"c", "a", "d", "b"}) store.member.Put(key);
  }

  store.CompactAll();

  EXPECT_EQ(store.Batches(), (std::vector<std::vector<int64_t>>{{2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13}}));
}

// Each of them is a page to write: the log waited for a flush of 60 MB.
TEST(Compaction, DeletesFewAtATimeOfVersionsThatLieApart) {
  LargeCompaction store({.compact_runs_per_batch = 2});
  for (const char* key : {"x", "a", "x", "b", "x", "x", "x", "c", "x", "d", "x", "x"}) store.member.Put(key);

  store.CompactAll();

  EXPECT_EQ(store.Batches(), (std::vector<std::vector<int64_t>>{{2, 4}, {6, 7, 8, 10}, {12}}));
}

TEST(Compaction, TakesFewerDeletesWhileWritesAccumulateBehindThem) {
  LargeCompaction store({.compact_deletes_per_batch = 4096});
  StoreBatch& changes = store.member.state.changes;
  for (int i = 0; i < 25'000; ++i) store.member.Put("a");
  store.CompactAll();
  while (!store.compaction.HasDeletes()) {
    store.compaction.Step();
    store.member.Run();
  }
  const SharedBytes backlog = SharedBytes::Copy(std::string(kUnstoredBytesMax / 8, 'v'));

  std::vector<size_t> counts;
  for (const bool is_store_behind : {false, false, false, false, true, true, true, false}) {
    changes = {};
    if (is_store_behind) changes.Put(kTableMeta, "filler", backlog);
    counts.push_back(store.compaction.TakeDeletes());
  }

  EXPECT_EQ(counts, (std::vector<size_t>{1024, 2048, 4096, 4096, 2048, 1024, 1024, 2048}));
}

TEST(Compaction, FreesTheEngineAlsoWhileEverNewOnesCome) {
  LargeCompaction store({.compact_keys_per_turn = 1});
  for (const char* key : {"a", "b", "c", "d"}) store.member.Put(key);

  for (int turn = 0; turn < 4; ++turn) {
    store.member.Put("d");
    store.CompactAll();
    store.compaction.Step();
  }
  store.member.Run();

  EXPECT_TRUE(store.member.state.mvcc->compacting());
  EXPECT_TRUE(store.compaction.HasDeletes());
}

}  // namespace
}  // namespace keyway::core
