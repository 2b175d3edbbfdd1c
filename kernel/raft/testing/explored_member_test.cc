// SPDX-License-Identifier: Apache-2.0
//
// Each test builds two members that differ in one part of their state, which their fingerprints must tell apart.
#include "kernel/raft/testing/explored_member.h"

#include <gtest/gtest.h>

#include <initializer_list>

namespace keyway::raft {
namespace {

ExploredMember ContinueWith(const ExploredMember& start, std::initializer_list<ExploredStep> steps) {
  ExploredMember member = start;
  StepOutput output;
  for (const ExploredStep& step : steps)
    EXPECT_TRUE(member.TakeStep(step, &output)) << DescribeKind(step.kind);
  return member;
}

// Returns member 2 after the leader of term 1 has sent it `count` entries, of which the first is committed.
ExploredMember MakeFollowerWithEntries(const ExploredCluster* cluster, uint64_t count) {
  ExploredMessage append = {{.kind = MessageKind::kAppend, .from = 1, .to = 2, .term = 1, .commit = 1}};
  for (uint64_t index = 1; index <= count; ++index)
    append.message.entries.push_back({.index = index, .term = 1});
  return ContinueWith(ExploredMember(2, cluster), {{StepKind::kReceive, 0, &append}});
}

TEST(ExploredFingerprint, CoversThePromise) {
  const ExploredCluster cluster = {.instant_disks = {2}};
  const auto damage = [&cluster](uint64_t count) {
    return ContinueWith(MakeFollowerWithEntries(&cluster, count), {{StepKind::kDamage}}).Fingerprint();
  };
  EXPECT_EQ(damage(2), damage(2));
  EXPECT_NE(damage(2), damage(3));
}

TEST(ExploredFingerprint, CoversTheTransferee) {
  const ExploredCluster cluster = {.instant_disks = {1}};
  const ExploredMessage vote = {{.kind = MessageKind::kVoteResponse, .from = 2, .to = 1, .term = 1}};
  const ExploredMember leader =
      ContinueWith(ExploredMember(1, &cluster), {{StepKind::kElection}, {StepKind::kReceive, 0, &vote}});
  EXPECT_NE(ContinueWith(leader, {{StepKind::kTransfer, 2}}).Fingerprint(),
            ContinueWith(leader, {{StepKind::kTransfer, 3}}).Fingerprint());
}

// A candidate that has lost an election is a follower, but its takeover continues.
TEST(ExploredFingerprint, CoversTheTakeover) {
  const ExploredCluster cluster = {.first = {{1}, {2, 3, 4}}, .instant_disks = {2}, .has_standby_site = true};
  const ExploredMember standby = MakeFollowerWithEntries(&cluster, 1);
  const ExploredMember candidate = ContinueWith(standby, {{StepKind::kTakeover}});
  const ExploredMessage refusals[] = {
      {{.kind = MessageKind::kPreVoteResponse, .from = 3, .to = 2, .term = 1, .reject = true}},
      {{.kind = MessageKind::kPreVoteResponse, .from = 4, .to = 2, .term = 1, .reject = true}}};
  const ExploredMember loser =
      ContinueWith(candidate, {{StepKind::kReceive, 0, &refusals[0]}, {StepKind::kReceive, 0, &refusals[1]}});
  ASSERT_EQ(loser.raft().role(), Role::kFollower);
  EXPECT_NE(loser.Fingerprint(), ContinueWith(loser, {{StepKind::kCancelTakeover}}).Fingerprint());
}

}  // namespace
}  // namespace keyway::raft
