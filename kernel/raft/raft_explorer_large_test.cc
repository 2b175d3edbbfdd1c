// SPDX-License-Identifier: Apache-2.0
//
// Exhaustive searches for the release check. They need a few GiB of memory.
#include <gtest/gtest.h>

#include <iostream>

#include "kernel/raft/testing/explorer.h"

namespace keyway::raft {
namespace {

using enum StepKind;

void ExpectSafe(Scenario scenario) {
  scenario.keeps_append_order = true;
  const Exploration result = Explore(scenario);
  EXPECT_EQ(result.violation, "");
  EXPECT_GT(result.coverage.follower_commits + result.coverage.later_commits, 0u);
  std::cout << result.states << " states\n";
}

TEST(RaftLargeExplorer, AWriteAnyElectionAndAnyRead) {
  ExpectSafe({.events = {{kWrite, 2}, {kElection}, {kRead}}});
}

TEST(RaftLargeExplorer, AWriteTheLeadersCrashAnElectionAndARead) {
  ExpectSafe({.events = {{kWrite, 2}, {kCrash, 1}, {kElection, 3}, {kRead, 2}}});
}

TEST(RaftLargeExplorer, WritesOfTwoTerms) {
  ExpectSafe({.events = {{kWrite, 1}, {kWrite, 2}, {kElection, 3}}});
}

TEST(RaftLargeExplorer, ADemotionAWriteOfThatMemberAndARead) {
  ExpectSafe({.events = {{kMakeLearner, 3}, {kWrite, 3}, {kRead, 2}}});
}

TEST(RaftLargeExplorer, APromotionAnElectionAndARead) {
  ExpectSafe({.cluster = {.first = {{1, 2}, {3}}}, .events = {{kMakeVoter, 3}, {kElection}, {kRead}}});
}

TEST(RaftLargeExplorer, APromotionAWriteTheLeadersCrashAndAnElection) {
  ExpectSafe({.cluster = {.first = {{1, 2}, {3}}},
              .events = {{kMakeVoter, 3}, {kWrite, 2}, {kCrash, 1}, {kElection, 3}}});
}

}  // namespace
}  // namespace keyway::raft
