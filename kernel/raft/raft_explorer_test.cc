// SPDX-License-Identifier: Apache-2.0
//
// Exhaustive searches that take seconds. raft_explorer_large_test.cc has those that take minutes.
#include <gtest/gtest.h>

#include "kernel/raft/testing/explorer.h"

namespace keyway::raft {
namespace {

using enum StepKind;

TEST(RaftExplorer, AWriteACrashAndARead) {
  const Exploration result = Explore({.events = {{kWrite}, {kCrash}, {kRead}}});
  EXPECT_EQ(result.violation, "");
  EXPECT_GT(result.coverage.follower_commits, 0u);
  EXPECT_GT(result.coverage.confirmed_reads, 0u);
}

TEST(RaftExplorer, AWriteHeartbeatsAndARead) {
  const Exploration result =
      Explore({.events = {{kWrite, 1}, {kHeartbeats}, {kRead}}, .keeps_append_order = true});
  EXPECT_EQ(result.violation, "");
  EXPECT_EQ(result.coverage.follower_commits, 0u);
  EXPECT_GT(result.coverage.confirmed_reads, 0u);
}

TEST(RaftExplorer, AWriteACrashAndAnElection) {
  const Exploration result =
      Explore({.events = {{kWrite, 2}, {kCrash}, {kElection, 3}}, .keeps_append_order = true});
  EXPECT_EQ(result.violation, "");
  EXPECT_GT(result.coverage.follower_commits, 0u);
  EXPECT_GT(result.coverage.later_commits, 0u);
}

TEST(RaftExplorer, AWriteAnElectionAndARead) {
  const Exploration result =
      Explore({.events = {{kWrite, 2}, {kElection, 3}, {kRead, 2}}, .keeps_append_order = true});
  EXPECT_EQ(result.violation, "");
  EXPECT_GT(result.coverage.later_commits, 0u);
  EXPECT_GT(result.coverage.confirmed_reads, 0u);
}

TEST(RaftExplorer, APromotionAWriteAndAnElection) {
  const Exploration result = Explore({.cluster = {.first = {{1, 2}, {3}}},
                                      .events = {{kMakeVoter, 3}, {kWrite, 2}, {kElection, 2}},
                                      .keeps_append_order = true});
  EXPECT_EQ(result.violation, "");
  EXPECT_GT(result.coverage.follower_commits, 0u);
  EXPECT_GT(result.coverage.later_commits, 0u);
}

TEST(RaftExplorer, AnElectionAndALearnersRead) {
  const Exploration result = Explore({.cluster = {.first = {{1, 2, 3}, {4}}},
                                      .events = {{kElection, 3}, {kRead, 4}},
                                      .keeps_append_order = true});
  EXPECT_EQ(result.violation, "");
  EXPECT_GT(result.coverage.later_commits, 0u);
  EXPECT_GT(result.coverage.confirmed_reads, 0u);
}

TEST(RaftExplorer, TheRemovalOfTheOnlyLearnerAWriteAndARead) {
  const Exploration result = Explore({.cluster = {.first = {{1}, {2}}, .late_appliers = {1}},
                                      .events = {{kRemove, 2}, {kWrite, 2}, {kRead, 1}}});
  EXPECT_EQ(result.violation, "");
  EXPECT_GT(result.coverage.confirmed_reads, 0u);
}

TEST(RaftExplorer, AWriteADamagedLogAndARead) {
  const Exploration result =
      Explore({.events = {{kWrite, 2}, {kDamage, 2}, {kRead, 2}}, .keeps_append_order = true});
  EXPECT_EQ(result.violation, "");
  EXPECT_GT(result.coverage.follower_commits, 0u);
  EXPECT_GT(result.coverage.confirmed_reads, 0u);
}

TEST(RaftExplorer, ATakeoverThatMayBeCancelled) {
  const Exploration result = Explore(
      {.cluster = {.first = {{1}, {2, 3, 4}}, .instant_disks = {1, 2, 3, 4}, .has_standby_site = true},
       .events = {{kTakeover, 2}, {kCancelTakeover, 2}},
       .keeps_append_order = true});
  EXPECT_EQ(result.violation, "");
  EXPECT_GT(result.coverage.failover_commits, 0u);
}

}  // namespace
}  // namespace keyway::raft
