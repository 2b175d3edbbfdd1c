// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/recovery.h"

#include <gtest/gtest.h>

#include "kernel/replica/testing/replica_test_util.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

// A data directory that outlives the processes which start upon it.
class RecoveryTest : public testing::Test {
 protected:
  static CoreConfig Config() {
    CoreConfig config;
    config.name = "a";
    config.initial_members = {{"a", {"http://a:1"}}, {"b", {"http://b:1"}}, {"c", {"http://c:1"}}};
    return config;
  }
  // Returns why the start was refused; empty: it was not.
  std::string Start(CoreConfig config = Config()) {
    auto member = std::make_unique<TestMember>(0, std::move(config));
    member->self.identity = {};
    if (member_ != nullptr) {
      member->store.tables = member_->store.tables;
      member->log.entries = member_->log.entries;
      member->log.hard_state = member_->log.hard_state;
      member->log.base_index = member_->log.base_index;
      member->log.base_term = member_->log.base_term;
      member->log.kept = member_->log.kept;
    }
    member_ = std::move(member);
    found_ = {};
    std::string error;
    Recovery recovery(&member_->self, &member_->state, &member_->engine, member_->log.plugin());
    const bool is_up = recovery.Run(&found_, &error);
    EXPECT_EQ(is_up, error.empty());
    return error;
  }
  // As if `index` entries had been appended, and those up to `applied` had reached the engine.
  void Live(uint64_t index, uint64_t applied, uint64_t term = 3) {
    for (uint64_t next = member_->log.last() + 1; next <= index; ++next) {
      member_->log.entries.push_back({.index = next, .term = term});
    }
    member_->log.hard_state = {term, 0, applied};
    member_->Put("key");
    const Applied stored{.index = applied,
                         .term = term,
                         .revision = member_->state.mvcc->revision(),
                         .digest = member_->state.digest(),
                         .members = State::DigestOfMembers(member_->state.members)};
    member_->state.changes.Put(kTableMeta, kMetaApplied, SharedBytes::Copy(EncodeApplied(stored)));
    std::string error;
    ASSERT_TRUE(member_->engine.WriteNow(std::exchange(member_->state.changes, {}), &error)) << error;
  }
  void Mark(std::string_view key) { member_->store.tables[kTableMeta][std::string(key)] = "1"; }
  bool IsMarked(std::string_view key) const { return member_->store.tables[kTableMeta].contains(key); }

  std::unique_ptr<TestMember> member_;
  Recovered found_;
};

TEST_F(RecoveryTest, ANewDirectoryBeginsWithTheInitialMembers) {
  EXPECT_EQ(Start(), "");

  EXPECT_FALSE(found_.is_waiting);
  ASSERT_EQ(found_.log.entries.size(), 1u);
  EXPECT_EQ(found_.log.hard_state.commit, 1u);
  EXPECT_NE(member_->self.identity.member_id, 0u);
  EXPECT_EQ(member_->log.last(), 1u);
}

TEST_F(RecoveryTest, ARestartFindsWhatWasThere) {
  EXPECT_EQ(Start(), "");
  const Identity identity = member_->self.identity;
  Live(/*index=*/9, /*applied=*/7);

  EXPECT_EQ(Start(), "");

  EXPECT_EQ(member_->self.identity.member_id, identity.member_id);
  EXPECT_EQ(member_->self.identity.incarnation, identity.incarnation);
  EXPECT_EQ(found_.stored.index, 7u);
  EXPECT_EQ(found_.log.applied, 7u);
  EXPECT_EQ(found_.log.entries.size(), 9u);
  EXPECT_EQ(found_.damage, "");
  EXPECT_EQ(member_->state.mvcc->key_count(), 1u);
}

// A member that lagged kept the log from being truncated.
TEST_F(RecoveryTest, ALogLongerThanTheMemoryIsReadFromWhereItIsNeeded) {
  EXPECT_EQ(Start(), "");
  Live(/*index=*/40, /*applied=*/35);
  for (raft::Entry& entry : member_->log.entries) {
    if (entry.index <= 5) continue;
    entry.data = SharedBytes::Copy(std::string(4 << 20, 'x'));
    entry.crc32c = kw_crc32c(0, entry.data.data(), entry.data.size());
  }

  EXPECT_EQ(Start(), "");

  EXPECT_EQ(found_.log.base_index + found_.log.entries.size(), 40u);
  EXPECT_LE(found_.log.entries.size(), kLogBytesKept / (4 << 20) + 1);
  EXPECT_EQ(found_.log.entries.front().index, found_.log.base_index + 1);
  EXPECT_EQ(found_.log.applied, 35u);
}

// Votes and acknowledged entries were in it.
TEST_F(RecoveryTest, RefusesToGoOnWithoutItsLog) {
  EXPECT_EQ(Start(), "");
  Live(9, 7);
  member_->log.entries.clear();
  member_->log.hard_state = {};

  EXPECT_NE(Start().find("the log was lost"), std::string::npos);
}

TEST_F(RecoveryTest, RefusesToGoOnWithoutItsStore) {
  EXPECT_EQ(Start(), "");
  Live(9, 7);
  member_->store.tables = {};

  EXPECT_NE(Start().find("the store was lost"), std::string::npos);
}

// [log] dir was that of another cluster: its entries were applied to this one's data.
TEST_F(RecoveryTest, RefusesTheLogOfAnotherDataDirectory) {
  EXPECT_EQ(Start(), "");
  Live(9, 7);
  const std::string own = member_->log.kept;
  const std::string of_another = [] {
    CoreConfig config = Config();
    config.random_seed = 2;
    TestMember another(0, std::move(config));
    another.self.identity = {};
    Recovered found;
    std::string error;
    EXPECT_TRUE(
        Recovery(&another.self, &another.state, &another.engine, another.log.plugin()).Run(&found, &error));
    return another.log.kept;
  }();
  ASSERT_NE(own, of_another);

  member_->log.kept = of_another;
  EXPECT_NE(Start().find("the log and the store come from different data directories"), std::string::npos);

  member_->log.kept = own;
  EXPECT_EQ(Start(), "");
  member_->log.kept = "damaged";
  EXPECT_EQ(Start(), "");
  member_->log.kept.clear();  // Of a version that did not keep it.
  EXPECT_EQ(Start(), "");
  EXPECT_EQ(member_->log.kept, own);
}

TEST_F(RecoveryTest, RefusesALogOfAnotherTimeThanTheStore) {
  EXPECT_EQ(Start(), "");
  Live(9, 7);
  member_->log.entries.resize(5);

  EXPECT_NE(Start().find("the log ends at 5"), std::string::npos);
}

// A crash between the last chunk of a snapshot and the reset of the log behind it.
TEST_F(RecoveryTest, ResetsTheLogBehindASnapshot) {
  EXPECT_EQ(Start(), "");
  Live(9, 7);
  member_->log.entries.resize(5);
  Mark(kMetaLogReset);

  EXPECT_EQ(Start(), "");

  EXPECT_EQ(found_.log.base_index, 7u);
  EXPECT_TRUE(found_.log.entries.empty());
  EXPECT_EQ(member_->log.base_index, 7u);
  EXPECT_FALSE(IsMarked(kMetaLogReset));  // Else an older log would be taken from now on.
}

TEST_F(RecoveryTest, AnInterruptedSnapshotLeavesThePromisesAndNoState) {
  EXPECT_EQ(Start(), "");
  Live(9, 7);
  Mark(kMetaInstalling);

  EXPECT_EQ(Start(), "");

  EXPECT_TRUE(member_->state.is_partial);
  EXPECT_EQ(found_.log.hard_state.term, 3u);
  EXPECT_EQ(found_.log.entries.size(), 9u);
  EXPECT_EQ(member_->state.mvcc->key_count(), 0u);
}

TEST_F(RecoveryTest, SaysWhatTheDiskHasChanged) {
  EXPECT_EQ(Start(), "");
  Live(9, 7);
  std::string& record = member_->store.tables[kTableRevisions].begin()->second;
  record[record.size() / 2] ^= 1;

  EXPECT_EQ(Start(), "");

  EXPECT_NE(found_.damage, "");
}

TEST_F(RecoveryTest, RecordsOfABatchWithoutItsEndAreDropped) {
  EXPECT_EQ(Start(), "");
  Live(9, 7);
  MemoryStore::Table& records = member_->store.tables[kTableRevisions];
  std::string above = records.begin()->first;
  above[6] = 1;
  records[above] = "of a later batch";

  EXPECT_EQ(Start(), "");

  EXPECT_EQ(found_.damage, "");
  EXPECT_EQ(member_->store.tables[kTableRevisions].size(), 1u);
}

TEST_F(RecoveryTest, AFencedMemberStaysOut) {
  EXPECT_EQ(Start(), "");
  Live(9, 7);
  member_->store.tables[kTableMeta][std::string(kMetaFenced)] = "it differs";

  EXPECT_NE(Start().find("it differs"), std::string::npos);
}

TEST_F(RecoveryTest, ANodeThatIsToJoinWaitsAcrossRestarts) {
  CoreConfig config = Config();
  config.join_existing = true;
  EXPECT_EQ(Start(config), "");
  EXPECT_TRUE(found_.is_waiting);
  const uint64_t incarnation = member_->self.identity.incarnation;

  EXPECT_EQ(Start(config), "");

  EXPECT_TRUE(found_.is_waiting);
  EXPECT_EQ(member_->self.identity.incarnation, incarnation);
}

}  // namespace
}  // namespace keyway::core
