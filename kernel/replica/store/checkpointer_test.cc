// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/store/checkpointer.h"

#include <gtest/gtest.h>

#include "kernel/replica/testing/replica_test_util.h"

namespace keyway::core {
namespace {

class CheckpointerTest : public testing::Test {
 protected:
  static CoreConfig Config() {
    CoreConfig config;
    config.log_entries_kept = 2;
    config.steps.log_entries_per_truncation = 1;
    return config;
  }
  CheckpointerTest() {
    member_.MakeRaft({1});
    member_.Lead();
  }
  // An entry that puts a key: committed, applied and in the log.
  void Apply(std::string_view key) {
    const uint64_t index = member_.raft->Propose(SharedBytes::Copy(key));
    member_.Run();
    member_.Put(key);
    checkpointer_.OnApplied(index, key.size());
  }
  Applied Stored() const {
    const MemoryStore::Table& meta = member_.store.tables[kTableMeta];
    const auto at = meta.find(kMetaApplied);
    return at == meta.end() ? Applied{.index = 0} : *DecodeApplied(at->second);
  }

  TestMember member_{1, Config()};
  Compaction compaction_{member_.self.config, &member_.state, &member_.engine, &member_.lanes};
  int written_ = 0;
  Checkpointer checkpointer_{
      {&member_.self, member_.raft, &member_.state, &member_.engine, &compaction_, &member_.log_lane},
      [this] { ++written_; }};
};

TEST_F(CheckpointerTest, WritesChangesAndHowFarTheyReachInOneBatch) {
  Apply("a");
  checkpointer_.MaybeWrite(false);
  EXPECT_EQ(member_.lanes.waiting(), 0u);  // Not enough, and not for long enough.

  member_.Pass(1000);
  checkpointer_.MaybeWrite(false);
  EXPECT_GT(checkpointer_.unstored_bytes(), 0u);
  member_.Run();

  EXPECT_EQ(written_, 1);
  EXPECT_EQ(Stored().index, member_.raft->applied_index());
  EXPECT_EQ(Stored().digest, member_.state.digest());
  EXPECT_EQ(member_.store.tables[kTableRevisions].size(), 1u);
  EXPECT_EQ(checkpointer_.unstored_bytes(), 0u);
}

TEST_F(CheckpointerTest, WritesOneBatchAtATime) {
  Apply("a");
  checkpointer_.MaybeWrite(true);
  member_.Put("b");
  checkpointer_.MaybeWrite(true);
  EXPECT_EQ(member_.lanes.waiting(), 1u);

  member_.Run();
  checkpointer_.MaybeWrite(true);
  member_.Run();

  EXPECT_EQ(written_, 2);
}

// A leader commits by the others' copies. After a crash the engine would be ahead of a log that lacks its
// end.
TEST_F(CheckpointerTest, NeverGetsAheadOfTheOwnLog) {
  TestMember leader(1, Config());
  leader.MakeRaft({1, 2, 3});
  Compaction compaction(leader.self.config, &leader.state, &leader.engine, &leader.lanes);
  Checkpointer checkpointer(
      {&leader.self, leader.raft, &leader.state, &leader.engine, &compaction, &leader.log_lane}, [] {});
  leader.LeadWith(2);
  leader.Drain();  // The first entry is with the lane of the log.
  for (uint64_t peer : {2, 3}) {
    leader.raft->Step(
        {.kind = raft::MessageKind::kAppendResponse, .from = peer, .to = 1, .term = 1, .index = 1});
  }
  leader.Drain();
  ASSERT_EQ(leader.raft->applied_index(), 1u);

  const size_t waiting = leader.lanes.waiting();
  checkpointer.MaybeWrite(true);
  EXPECT_EQ(leader.lanes.waiting(), waiting);

  leader.Run();
  checkpointer.MaybeWrite(true);
  EXPECT_EQ(leader.lanes.waiting(), 1u);
}

// A leader whose log is slower than those of its followers.
class SlowLeader {
 public:
  SlowLeader() {
    member.MakeRaft({1, 2, 3});
    member.LeadWith(2);
    member.Run();
  }
  // The others have it, and it is applied; the own log has not flushed it yet.
  void Commit(std::string_view key) {
    const uint64_t index = member.raft->Propose(SharedBytes::Copy(key));
    member.Drain();
    for (uint64_t peer : {2, 3}) {
      member.raft->Step(
          {.kind = raft::MessageKind::kAppendResponse, .from = peer, .to = 1, .term = 1, .index = index});
    }
    member.Drain();
    member.Put(key);
    EXPECT_GT(member.raft->applied_index(), member.raft->durable_index());
  }

  TestMember member;
  Compaction compaction{member.self.config, &member.state, &member.engine, &member.lanes};
  Checkpointer checkpointer{
      {&member.self, member.raft, &member.state, &member.engine, &compaction, &member.log_lane}, [] {}};
};

// It wrote only when apply had to stop at 64 MiB: compactions, hashes and backups waited for that.
TEST(Checkpointer, WritesAlsoWhileTheOwnLogIsAlwaysBehind) {
  SlowLeader leader;

  for (const char* key : {"a", "b", "c"}) {
    leader.Commit(key);
    leader.checkpointer.MaybeWrite(true);
    leader.member.lanes.Run();
  }

  EXPECT_EQ(leader.checkpointer.stored().index, 2u);
  EXPECT_EQ(leader.member.store.tables[kTableRevisions].size(), 1u);
}

TEST(Checkpointer, WritesNothingOfTheOldStateIntoASnapshot) {
  SlowLeader leader;
  leader.Commit("a");
  leader.checkpointer.MaybeWrite(true);

  leader.checkpointer.OnInstall();
  EXPECT_EQ(leader.checkpointer.unstored_bytes(), 0u);
  leader.member.lanes.Run();
  leader.checkpointer.MaybeWrite(false);
  leader.member.lanes.Run();

  EXPECT_TRUE(leader.member.store.tables[kTableRevisions].empty());
}

// The engine went beyond a snapshot with the mark that switches the guards of the log off.
TEST(Checkpointer, TakesWhatTheResetOfTheLogChangesIntoTheFirstBatch) {
  SlowLeader member;
  member.member.store.tables[kTableMeta][std::string(kMetaLogReset)] = "1";
  member.checkpointer.OnInstalled({.index = member.member.raft->durable_index()});
  member.Commit("a");
  member.checkpointer.MaybeWrite(true);

  member.member.lanes.Run();
  member.member.state.changes.Delete(kTableMeta, kMetaLogReset);
  member.checkpointer.MaybeWrite(true);
  member.member.lanes.Run();

  EXPECT_EQ(member.checkpointer.stored().index, 2u);
  EXPECT_FALSE(member.member.store.tables[kTableMeta].contains(kMetaLogReset));
}

TEST_F(CheckpointerTest, GivesUpTheLogBelowWhatTheEngineHas) {
  for (const char* key : {"a", "b", "c", "d", "e"}) Apply(key);
  checkpointer_.MaybeTruncateLog(UINT64_MAX);
  member_.Run();
  EXPECT_EQ(member_.log.base_index, 0u);  // The engine has nothing yet.

  checkpointer_.MaybeWrite(true);
  member_.Run();
  checkpointer_.MaybeTruncateLog(/*needed=*/3);
  member_.Run();
  EXPECT_EQ(member_.log.base_index, 2u);  // Somebody gets a snapshot of that point.

  checkpointer_.MaybeTruncateLog(UINT64_MAX);
  member_.Run();
  EXPECT_EQ(member_.log.base_index, member_.raft->applied_index() - 2);
}

TEST_F(CheckpointerTest, TheRecordsOfALargeEntryAreWrittenAheadOfItsIndex) {
  Apply("first");
  checkpointer_.MaybeWrite(true);
  member_.Run();
  const uint64_t stored_index = Stored().index;
  const uint64_t index = member_.raft->Propose(SharedBytes::Copy("large"));
  size_t count = 1;
  for (; !checkpointer_.HasTooManyRecords(); ++count) member_.Put(std::to_string(count));
  checkpointer_.MaybeWriteAhead();
  EXPECT_TRUE(checkpointer_.HasTooManyRecords()) << "the log does not have the entry yet";

  member_.log_lane.Append(std::move(*member_.raft->TakeOutput().append));
  member_.lanes.Run();
  checkpointer_.MaybeWriteAhead();
  member_.lanes.Run();
  EXPECT_EQ(member_.store.tables[kTableRevisions].size(), count);
  EXPECT_EQ(Stored().index, stored_index);
  member_.state.mvcc->SetMemoryShort(true);
  member_.state.mvcc->DropStored(SIZE_MAX);
  EXPECT_LT(member_.state.mvcc->recent().size(), count / 2);
  EXPECT_TRUE(member_.state.mvcc->has_dropped_unstored());
  EXPECT_TRUE(checkpointer_.IsBacklogged());

  member_.Run();
  checkpointer_.MaybeWrite(false);
  member_.Run();
  EXPECT_EQ(Stored().index, index);
  EXPECT_FALSE(member_.state.mvcc->has_dropped_unstored());
  EXPECT_FALSE(checkpointer_.IsBacklogged());
}

}  // namespace
}  // namespace keyway::core
