// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/store/history_hold.h"

#include <gtest/gtest.h>

#include "kernel/replica/testing/replica_test_util.h"

namespace keyway::core {
namespace {

// One key has the revisions 2 to 5, and the compaction is ready to delete the first three.
class HistoryHoldTest : public testing::Test {
 protected:
  HistoryHoldTest() {
    for (int i = 0; i < 4; ++i) member_.Put("a");
    EXPECT_TRUE(member_.state.mvcc->ApplyCompact(5).ok());
    while (compaction_.Step()) {
    }
    member_.Run();
  }
  void PassSeconds(uint64_t seconds) {
    member_.self.ticks += seconds * 1000 / member_.self.config.tick_ms;
    hold_.Update();
  }

  TestMember member_{1, CoreConfig()};
  Compaction compaction_{member_.self.config, &member_.state, &member_.engine, &member_.lanes};
  HistoryHold hold_{&member_.self, &compaction_};
};

TEST_F(HistoryHoldTest, DelaysDeletesUntilItHasPassedThem) {
  hold_.Renew(4);
  EXPECT_FALSE(compaction_.HasDeletes());

  hold_.Renew(5);
  ASSERT_TRUE(compaction_.HasDeletes());
  compaction_.TakeDeletes();
  EXPECT_EQ(hold_.complete_revision(), 5);
}

TEST_F(HistoryHoldTest, StallsAndThenExpiresWithoutARenewal) {
  hold_.Renew(2);

  PassSeconds(2);
  EXPECT_FALSE(hold_.IsStalled());
  PassSeconds(27);
  EXPECT_TRUE(hold_.IsStalled());
  PassSeconds(1);
  EXPECT_TRUE(compaction_.HasDeletes());
}

TEST_F(HistoryHoldTest, ContinuesAfterARestart) {
  hold_.Restore(KeyCount{77, 2}, {.compact_revision = 5, .digest = 77});

  EXPECT_FALSE(compaction_.HasDeletes());
  EXPECT_EQ(hold_.complete_revision(), 2);
}

TEST_F(HistoryHoldTest, IsVoidIfTheStoreHasChangedWithoutIt) {
  hold_.Restore(KeyCount{77, 2}, {.compact_revision = 5, .digest = 78});

  EXPECT_TRUE(compaction_.HasDeletes());
  EXPECT_EQ(hold_.complete_revision(), 5);
}

}  // namespace
}  // namespace keyway::core
