// SPDX-License-Identifier: Apache-2.0
//
// Voters that are removed, the leader among them. A removed one runs on until a leader says that the removal is
// settled, and is gone then. Those who are left must find a leader, whatever restarts in between, and whoever
// of them fails afterwards, as long as a majority is there.
#include <algorithm>
#include <random>
#include <set>

#include "gtest/gtest.h"
#include "kernel/raft/testing/cluster_harness.h"
#include "tests/runner/run_mode.h"

namespace keyway::raft {
namespace {

// The removal of the leader of two is committed and applied there; nobody has told the other one.
TEST(RaftRemoval, LastVoterLearnsFromTheRemovedLeaderThatItIsTheLast) {
  Cluster cluster({.voters = 2});
  const NodeId leader = cluster.RunUntilLeader();
  const NodeId last = 3 - leader;
  ASSERT_NE(cluster.ProposeConfiguration(leader, {{last}, {}}), 0u);
  cluster.DeliverOne(0);
  cluster.CompleteWrite(last);
  cluster.Block(leader, last);
  for (int i = 0; i < 3; ++i) cluster.Propose(leader, "a longer log");
  cluster.Settle();
  ASSERT_EQ(cluster.raft(leader).configuration().voters, std::vector<NodeId>{last});
  ASSERT_EQ(cluster.raft(last).configuration().voters.size(), 2u);
  cluster.Restart(last);
  cluster.Unblock(leader, last);

  cluster.Run(30);

  EXPECT_EQ(cluster.Leader(), last);
  EXPECT_EQ(cluster.raft(last).configuration().voters, std::vector<NodeId>{last});
}

// Random steps and restarts, until each removal is settled.
class Removal {
 public:
  Removal(uint64_t seed, size_t voters)
      : random_(seed), cluster_({.seed = seed, .voters = voters, .fault_permille = 0}) {}

  void Run(int removals, bool with_one_down) {
    ASSERT_NE(cluster_.RunUntilLeader(), 0u);
    if (with_one_down) Down(Other(cluster_.Leader()));
    for (; removals > 0; --removals) {
      ASSERT_NO_FATAL_FAILURE(Remove(Random(2) == 0 ? cluster_.Leader() : Other(down_)));
    }
    // At this moment the removed ones are no longer needed, whoever is there and whoever is not.
    if (down_ != 0) cluster_.Restart(std::exchange(down_, 0));
    const std::vector<NodeId> left = Left();
    if (left.size() > 2) Down(Other(0));
    const NodeId leader = cluster_.RunUntilLeader(300);
    ASSERT_FALSE(cluster_.failed());
    ASSERT_NE(leader, 0u) << "no leader any more";
    cluster_.Run(3);
    EXPECT_EQ(cluster_.raft(leader).configuration().voters, left);
  }

 private:
  uint64_t Random(uint64_t bound) { return random_() % bound; }
  void Down(NodeId id) {
    cluster_.Crash(id);
    down_ = id;
  }
  std::vector<NodeId> Left() {
    std::vector<NodeId> ids;
    for (NodeId id = 1; id <= cluster_.node_count(); ++id) {
      if (gone_.count(id) == 0) ids.push_back(id);
    }
    return ids;
  }
  NodeId Other(NodeId than) {
    std::vector<NodeId> ids = Left();
    std::erase(ids, than);
    return ids[Random(ids.size())];
  }
  // Whether some leader lets it go.
  bool MayLeave(NodeId removed) {
    for (NodeId id : Left()) {
      if (!cluster_.IsUp(id) || !cluster_.raft(id).removals_settled()) continue;
      const std::vector<NodeId>& voters = cluster_.raft(id).configuration().voters;
      if (!std::binary_search(voters.begin(), voters.end(), removed)) return true;
    }
    return false;
  }

  void Remove(NodeId removed) {
    if (removed == 0 || removed == down_) removed = Other(down_);
    for (int i = 0; i < 100'000; ++i) {
      if (const NodeId leader = cluster_.Leader(); leader != 0) {  // Again, if it was lost with its leader.
        Configuration next = cluster_.raft(leader).configuration();
        if (std::erase(next.voters, removed) != 0) cluster_.ProposeConfiguration(leader, next);
      }
      cluster_.RandomStep();
      const NodeId any = Other(down_);
      if (Random(20) == 0) cluster_.Apply(any);  // All of it: a restart may have taken it far back.
      if (Random(1000) == 0) cluster_.Restart(any);
      ASSERT_FALSE(cluster_.failed());
      if (!MayLeave(removed)) continue;
      cluster_.Crash(removed);
      gone_.insert(removed);
      return;
    }
    FAIL() << "the removal does not come to its end";
  }

  std::mt19937_64 random_;
  Cluster cluster_;
  NodeId down_ = 0;
  std::set<NodeId> gone_;
};

struct Case {
  size_t voters;
  int removals;
  bool with_one_down;
};

class RaftRemovals : public testing::TestWithParam<Case> {};

TEST_P(RaftRemovals, LeaveAClusterThatElects) {
  const Case& given = GetParam();
  for (uint64_t seed = 1; seed <= ScaleToTier(40U); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    Removal(seed, given.voters).Run(given.removals, given.with_one_down);
    if (HasFailure()) return;
  }
}

INSTANTIATE_TEST_SUITE_P(All, RaftRemovals,
                         testing::Values(Case{2, 1, false}, Case{3, 1, false}, Case{3, 2, false},
                                         Case{4, 1, false}, Case{4, 1, true}, Case{4, 3, false},
                                         Case{5, 2, true}),
                         [](const auto& test) {
                           return std::to_string(test.param.removals) + "Of" +
                                  std::to_string(test.param.voters) +
                                  (test.param.with_one_down ? "WithOneDown" : "");
                         });

}  // namespace
}  // namespace keyway::raft
