// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/history.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

namespace keyway::core {
namespace {

constexpr uint64_t kFirstEpoch = 1 << 16;

Fork MakeTestFailover() {
  return {.kind = ForkKind::kFailover,
          .start_revision = kRevisionRange,
          .epoch = kFirstEpoch,
          .site = "west",
          .voters = {4, 5},
          .ends = {{3, 10}, {3, 12}, {5, 15}}};
}

// Returns three sites of three members.
Membership MakeThreeSites(uint32_t cluster_version) {
  std::vector<InitialMember> initial;
  for (const char* name :
       {"east1", "east2", "east3", "north1", "north2", "north3", "west1", "west2", "west3"}) {
    initial.push_back({name, {std::string("http://") + name + ":1"}});
  }
  Membership members;
  EXPECT_TRUE(members.Bootstrap(initial, "token").ok());
  members.RaiseVersion(cluster_version);
  for (auto [id, member] : std::map(members.members())) {
    member.site = member.name.substr(0, member.name.size() - 1);
    EXPECT_TRUE(members.Apply({.kind = ChangeKind::kPublish, .member = member}).ok());
  }
  return members;
}

TEST(HistoryRecord, SurvivesItsEncodingAndRejectsTruncatedBytes) {
  HistoryRecord history = {MakeTestFailover()};
  history[0].id = UINT64_MAX;
  history[0].restored_id = 7;
  const std::string bytes = EncodeHistory(history);
  EXPECT_EQ(DecodeHistory(bytes + bytes), HistoryRecord(2, history[0]));
  for (size_t size = 0; size < bytes.size(); ++size)
    EXPECT_TRUE(DecodeHistory(bytes.substr(0, size)).empty()) << size;
  std::string longer = bytes + "a later field";
  longer[0] = static_cast<char>(longer.size() - 1);
  EXPECT_EQ(DecodeHistory(longer), history);
}

TEST(HistoryRecord, ContainsTheRevisionsOfItsAncestorsUpToEachFork) {
  // The restore goes back to a revision from before the recovery.
  const HistoryRecord history = {{.id = 1, .derived_id = 11},
                                 {.id = 2, .kind = ForkKind::kRecovery, .fork_revision = 50},
                                 {.id = 3, .kind = ForkKind::kRestore, .fork_revision = 40}};
  EXPECT_TRUE(ContainsRevision(history, 3, INT64_MAX));
  EXPECT_TRUE(ContainsRevision(history, 1, 40));
  EXPECT_TRUE(ContainsRevision(history, 11, 40));
  EXPECT_FALSE(ContainsRevision(history, 1, 41));
  EXPECT_FALSE(ContainsRevision(history, 4, 1));
}

TEST(HistoryRecord, ForgetsItsOldestAncestors) {
  HistoryRecord history;
  for (uint64_t id = 1; id <= kForksKept + 5; ++id) history = ExtendHistory(history, {.id = id});
  EXPECT_EQ(DecodeHistory(EncodeHistory(history)).size(), kForksKept);
  EXPECT_EQ(history.front().id, 6U);
}

TEST(RevisionRanges, NoTwoForksOfOneHistoryShareOne) {
  const Membership members = MakeThreeSites(kClusterVersionNewest);
  for (const int64_t revision : {int64_t{1}, kRevisionRange + 7, 200 * kRevisionRange}) {
    std::map<int64_t, std::set<std::string>> owners;
    for (const auto& [id, member] : members.members()) {
      // Each member knows another revision.
      const int64_t known = revision + static_cast<int64_t>(id % 1000);
      const int64_t failover = ChooseStartRevision(ForkKind::kFailover, members, member, known, id);
      const int64_t recovery = ChooseStartRevision(ForkKind::kRecovery, members, member, known, id);
      EXPECT_GT(recovery, failover);
      EXPECT_LT(recovery % kRevisionRange, kRevisionRange / 2);
      owners[failover / kRevisionRange].insert(member.site);
      owners[recovery / kRevisionRange].insert(member.name);
    }
    EXPECT_EQ(owners.size(), 3U + 9U);
    for (const auto& [range, names] : owners) EXPECT_EQ(names.size(), 1U) << range;
  }
}

TEST(RevisionRanges, StayExactInJavaScriptForMoreThanAHundredForks) {
  const Membership members = MakeThreeSites(kClusterVersionNewest);
  const Member& own = members.members().rbegin()->second;
  int64_t revision = 1;
  for (int forks = 0; forks < 125; ++forks) {
    revision = ChooseStartRevision(ForkKind::kRecovery, members, own, revision, UINT64_MAX);
  }
  EXPECT_LT(revision, int64_t{1} << 53);
  EXPECT_GT(ChooseStartRevision(ForkKind::kRecovery, members, own, int64_t{1} << 62, 0), int64_t{1} << 62);
}

TEST(Failover, RejectsTruncatedBytesAndUnsortedVoters) {
  HistoryRecord failovers = {MakeTestFailover()};
  const std::string bytes = EncodeFailovers(failovers);
  EXPECT_EQ(DecodeFailovers(bytes), failovers);
  for (size_t size = 1; size < bytes.size(); ++size)
    EXPECT_FALSE(DecodeFailovers(bytes.substr(0, size))) << size;
  failovers[0].voters = {5, 4};
  EXPECT_FALSE(DecodeFailovers(EncodeFailovers(failovers)));
}

TEST(Failover, SkipsRevisionsAndGivesLeasesTheirFullTime) {
  State state({});
  ASSERT_TRUE(state.ApplyGrant(7, 600, 0).ok());
  state.ApplyLeaseCheckpoint(7, 60);
  ApplyFailoverTo(&state, MakeTestFailover(), 0);
  EXPECT_EQ(state.leases->Checkpoint(7), 0);
  EXPECT_EQ(state.mvcc->revision(), 1 + kRevisionRange);
  EXPECT_EQ(state.mvcc->compact_revision(), 1 + kRevisionRange);
}

TEST(Failover, GivesTheSameRecordBeforeAndAfterTheUpgrade) {
  State before({}), after({});
  before.members = MakeThreeSites(std::to_underlying(ReplayGate::kSites));
  after.members = MakeThreeSites(std::to_underlying(ReplayGate::kHistoryRecord));
  for (State* state : {&before, &after}) ApplyFailoverTo(state, MakeTestFailover(), 0);
  EXPECT_TRUE(before.rules.OfKind(KW_RULE_HISTORY).empty());  // Release 0.4 would not write it.
  EXPECT_TRUE(after.rules.OfKind(KW_RULE_FAILOVER).empty());
  const HistoryRecord history = ReadHistory(before, kFirstEpoch);
  EXPECT_EQ(history, ReadHistory(after, kFirstEpoch));
  ASSERT_EQ(history.size(), 2U);
  EXPECT_EQ(history[1].fork_revision, 1);
  EXPECT_EQ(ReadHistory(before, 0).size(), 1U);  // A restored cluster has the rule, but starts in epoch 0.
}

}  // namespace
}  // namespace keyway::core
