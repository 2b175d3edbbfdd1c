// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <string>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

TEST(EarlyDigest, CountsAlthoughTheLeaderAppliesTheMarkLater) {
  ServingMember leader({1, 2});
  leader.raft->Campaign();
  for (const auto kind : {raft::MessageKind::kPreVoteResponse, raft::MessageKind::kVoteResponse}) {
    leader.raft->Step({.kind = kind, .from = 2, .to = 1, .term = 1});
    leader.Run();
  }
  ASSERT_EQ(leader.raft->role(), raft::Role::kLeader);
  int verdicts = 0;
  DigestMarks marks(
      {&leader.self, leader.raft, &leader.state, &leader.compaction, &leader.damage, &leader.port},
      [&](const std::string&) { ++verdicts; });
  std::string report;
  PutFixed64(&report, leader.raft->last_index());
  PutFixed64(&report, 0xBAD);
  Reader reader(report);

  marks.OnReport(2, &reader);
  marks.ApplyMark(leader.raft->last_index());
  marks.Finish();

  EXPECT_EQ(verdicts, 1);
}

}  // namespace
}  // namespace keyway::core
