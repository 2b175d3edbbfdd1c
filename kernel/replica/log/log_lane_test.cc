// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/log/log_lane.h"

#include <gtest/gtest.h>

#include <vector>

#include "kernel/replica/testing/replica_test_util.h"

namespace keyway::core {
namespace {

// A leader whose follower 3 needs entry 2, which is no longer in memory.
class LogReadForFollower : public testing::Test {
 protected:
  void SetUp() override {
    leader_.MakeRaft({1, 2, 3});
    leader_.LeadWith(2);
    leader_.Run();
    leader_.raft->Propose(SharedBytes::Copy("entry"));
    leader_.Run();
    Acknowledge(2, 2);
    leader_.Run();
    Acknowledge(3, 1);
    reads_ = leader_.raft->TakeOutput().log_reads;
    ASSERT_EQ(reads_.size(), 1U);
  }

  void Acknowledge(raft::NodeId from, uint64_t index) {
    leader_.raft->Step({.kind = raft::MessageKind::kAppendResponse,
                        .from = from,
                        .to = 1,
                        .term = leader_.raft->term(),
                        .index = index});
  }

  // Returns the members that get a snapshot after the read.
  std::vector<raft::NodeId> ReadFrom(const LogPlugin& log) {
    LogLane lane(&leader_.self, leader_.raft, log, &leader_.lanes);
    lane.Read(reads_[0]);
    leader_.lanes.Run();
    return leader_.raft->TakeOutput().snapshots;
  }

  std::vector<raft::NodeId> FailRead(int32_t code) {
    kw_plugin plugin{};
    plugin.self = &code;
    kw_log_store table{};
    table.read = [](kw_plugin* self, uint64_t, uint64_t, uint64_t, kw_log_batch**, kw_error*) {
      return *static_cast<int32_t*>(self->self);
    };
    return ReadFrom({&plugin, &table});
  }

  TestMember leader_;
  std::vector<raft::LogRead> reads_;
};

TEST_F(LogReadForFollower, AnIntactEntryNeedsNoSnapshot) {
  EXPECT_TRUE(ReadFrom(leader_.log.plugin()).empty());
}

TEST_F(LogReadForFollower, AChangedEntryIsReplacedByASnapshot) {
  leader_.log.entries.back().data = SharedBytes::Copy("Entry");
  EXPECT_EQ(ReadFrom(leader_.log.plugin()), std::vector<raft::NodeId>{3});
}

// A corrupt file system gives EUCLEAN or EBADMSG instead of EIO, and gives it again at each attempt.
TEST_F(LogReadForFollower, AnUnreadableEntryIsReplacedByASnapshot) {
  EXPECT_EQ(FailRead(KW_INTERNAL), std::vector<raft::NodeId>{3});
}

TEST_F(LogReadForFollower, ARangeThatTheLogLacksIsNoDamage) {
  EXPECT_TRUE(FailRead(KW_OUT_OF_RANGE).empty());
}

}  // namespace
}  // namespace keyway::core
