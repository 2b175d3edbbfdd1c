// SPDX-License-Identifier: Apache-2.0
//
// The log is retained for an absent member, on every member and within the budget.
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <string>

#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

class LogRetention : public testing::Test {
 protected:
  static Swarm MakeSwarm() {
    Swarm swarm;
    swarm.spares = 0;
    swarm.log_entries_kept = 2;
    swarm.log_entries_per_truncation = 1;
    swarm.segment_bytes = 16 << 10;
    swarm.log_retention_bytes = 8 * swarm.segment_bytes;
    return swarm;
  }
  void SetUp() override {
    cluster_.StartAll();
    ASSERT_TRUE(script_.Put(0, "a", "0"));
    Pass(3 * kSecond);
    while (GetRaft(leader_).role() != raft::Role::kLeader) ++leader_;
    absent_ = (leader_ + 1) % 3;
    other_ = (leader_ + 2) % 3;
    Write(leader_, 10);
    needed_ = GetRaft(absent_).last_index() + 1;
    cluster_.node(absent_).Kill(false);
  }
  const raft::Raft& GetRaft(size_t node) { return *cluster_.node(node).core()->raft(); }
  void Pass(uint64_t ns) { cluster_.RunUntil(cluster_.scheduler().now_ns() + ns, nullptr); }
  void Write(size_t node, int count) {
    for (int i = 0; i < count; ++i) {
      ASSERT_TRUE(script_.Put(node, "k" + std::to_string(++writes_), std::string(1000, 'v')));
      Pass(200 * kMillisecond);
    }
    Pass(3 * kSecond);
  }
  // Starts the absent member, and returns whether it has caught up without a snapshot.
  bool CatchesUpFromTheLog() {
    EXPECT_TRUE(cluster_.StartAlone(absent_));
    bool has_installed = false;
    const uint64_t committed = GetRaft(other_).commit_index();
    EXPECT_TRUE(cluster_.RunUntil(cluster_.scheduler().now_ns() + (20 * kSecond), [&] {
      has_installed = has_installed || GetRaft(absent_).needs_snapshot();
      return GetRaft(absent_).applied_index() >= committed;
    }));
    EXPECT_EQ(script_.ReadAll(absent_), script_.acknowledged());
    EXPECT_EQ(cluster_.failure(), "");
    return !has_installed;
  }

  Cluster cluster_{1, MakeSwarm(), false};
  Script script_{&cluster_};
  size_t leader_ = 0, absent_ = 0, other_ = 0;
  uint64_t needed_ = 0;
  int writes_ = 0;
};

TEST_F(LogRetention, LastsUntilTheMemberHasCaughtUp) {
  Write(leader_, 40);
  EXPECT_TRUE(CatchesUpFromTheLog());

  Write(leader_, 2);
  for (size_t node = 0; node < 3; ++node) EXPECT_GT(GetRaft(node).first_index(), needed_ + 30);
}

TEST_F(LogRetention, SurvivesALeaderChangeAndRestarts) {
  Write(leader_, 20);
  const uint64_t id = cluster_.node(other_).core()->member_id();
  ASSERT_TRUE(script_.ChangeMembers(leader_, KW_REQ_MOVE_LEADER, id));
  Write(other_, 10);
  for (const size_t node : {leader_, other_}) cluster_.node(node).Kill(true);
  for (const size_t node : {leader_, other_}) ASSERT_TRUE(cluster_.StartAlone(node));
  Write(other_, 10);

  for (const size_t node : {leader_, other_}) EXPECT_LE(GetRaft(node).first_index(), needed_);
  EXPECT_TRUE(CatchesUpFromTheLog());
}

TEST_F(LogRetention, EndsOnAllMembersWhenTheBudgetIsExceeded) {
  Write(leader_, 200);

  for (const size_t node : {leader_, other_})
    EXPECT_LT(GetRaft(node).last_index() - GetRaft(node).first_index(), 20U);
  EXPECT_FALSE(CatchesUpFromTheLog());
}

}  // namespace
}  // namespace keyway::sim
