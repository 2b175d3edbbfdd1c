// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/failover.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace keyway::core {
namespace {

// The candidate knew entry 10 to be committed, and had entries 11 and 12 of term 3 and entries 13 to 15 of term 5.
Failover MakeTestFailover() {
  return {.epoch = 1 << 16,
          .site = "west",
          .voters = {4, 5},
          .ends = {{3, 10}, {3, 12}, {5, 15}},
          .revision_jump = kRevisionsSkipped};
}

TEST(Failover, KeepsExactlyThePrefixesOfTheCandidatesLog) {
  const Failover failover = MakeTestFailover();
  EXPECT_TRUE(failover.Keeps(2, 7));
  EXPECT_TRUE(failover.Keeps(3, 12));
  EXPECT_TRUE(failover.Keeps(5, 15));
  EXPECT_FALSE(failover.Keeps(3, 13));
  EXPECT_FALSE(failover.Keeps(4, 13));
  EXPECT_FALSE(failover.Keeps(5, 16));
  EXPECT_FALSE(failover.Keeps(6, 14));
}

TEST(Failover, RejectsTruncatedBytesAndUnsortedVoters) {
  std::vector<Failover> history = {MakeTestFailover()};
  const std::string bytes = EncodeFailovers(history);
  EXPECT_EQ(EncodeFailovers(DecodeFailovers(bytes).value_or(std::vector<Failover>())), bytes);
  for (size_t size = 1; size < bytes.size(); ++size)
    EXPECT_FALSE(DecodeFailovers(bytes.substr(0, size))) << size;
  history[0].voters = {5, 4};
  EXPECT_FALSE(DecodeFailovers(EncodeFailovers(history)));
}

TEST(Failover, SkipsRevisionsAndGivesLeasesTheirFullTime) {
  State state({});
  ASSERT_TRUE(state.ApplyGrant(7, 600, 0).ok());
  state.ApplyLeaseCheckpoint(7, 60);
  ApplyFailoverTo(&state, MakeTestFailover(), 0);
  EXPECT_EQ(state.leases->Checkpoint(7), 0);
  EXPECT_EQ(state.mvcc->revision(), 1 + kRevisionsSkipped);
  EXPECT_EQ(state.mvcc->compact_revision(), 1 + kRevisionsSkipped);
  ASSERT_EQ(ReadFailovers(state, 1 << 16).size(), 1U);
  EXPECT_EQ(ReadFailovers(state, 1 << 16)[0].fork_revision, 1);
  EXPECT_TRUE(ReadFailovers(state, 0).empty());  // A restored cluster has the rule, but starts in epoch 0.
}

}  // namespace
}  // namespace keyway::core
