// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/roster.h"

#include <gtest/gtest.h>

#include "kernel/replica/testing/replica_test_util.h"

namespace keyway::core {
namespace {

Member Of(uint64_t id) { return {.id = id, .peer_urls = {"http://" + std::to_string(id) + ":1"}}; }

class RosterTest : public testing::Test {
 protected:
  RosterTest() {
    member_.MakeRaft({1, 2});
    for (uint64_t id : {1, 2}) {
      EXPECT_TRUE(applied_.Apply({.kind = ChangeKind::kAdd, .member = Of(id)}).ok());
    }
  }
  // Members as one that has applied so much has them.
  static Roster::Ahead AheadBy(uint64_t applied, std::vector<uint64_t> ids) {
    Roster::Ahead ahead{applied, {}};
    for (uint64_t id : ids) ahead.members[id] = Of(id);
    return ahead;
  }

  TestMember member_;
  Membership applied_;
  Roster roster_{&member_.self, member_.raft, &applied_};
};

TEST_F(RosterTest, KnowsWhomSomebodyNamesThatIsAhead) {
  EXPECT_EQ(roster_.Find(3), nullptr);

  EXPECT_TRUE(roster_.Learn(2, AheadBy(10, {1, 2, 3})));

  ASSERT_NE(roster_.Find(3), nullptr);
  EXPECT_EQ(roster_.PeerIds(), (std::vector<uint64_t>{2, 3}));
  EXPECT_EQ(roster_.LatestVoters(), (std::vector<raft::NodeId>{1, 2, 3}));
}

TEST_F(RosterTest, IsALearnerOnlyIfTheNewestMembershipSaysSo) {
  applied_ = {};
  EXPECT_FALSE(roster_.IsSelfLearner());
  Roster::Ahead ahead = AheadBy(10, {1, 2});
  ahead.members[1].is_learner = true;
  ASSERT_TRUE(roster_.Learn(2, ahead));
  EXPECT_TRUE(roster_.IsSelfLearner());

  ASSERT_TRUE(applied_.Apply({.kind = ChangeKind::kAdd, .member = Of(2)}).ok());
  ASSERT_TRUE(applied_.Apply({.kind = ChangeKind::kAddLearner, .member = ahead.members[1]}).ok());
  ASSERT_TRUE(roster_.Learn(2, AheadBy(20, {1, 2})));
  EXPECT_FALSE(roster_.IsSelfLearner());

  roster_.SetAhead({});
  EXPECT_TRUE(roster_.IsSelfLearner());
}

TEST_F(RosterTest, BelievesNobodyWhoIsNoFurtherOrNotAMemberItself) {
  EXPECT_FALSE(roster_.Learn(2, AheadBy(0, {1, 2, 3})));
  EXPECT_FALSE(roster_.Learn(4, AheadBy(10, {1, 2, 3})));
  EXPECT_TRUE(roster_.Learn(2, AheadBy(10, {1, 2, 3})));
  EXPECT_FALSE(roster_.Learn(3, AheadBy(9, {1, 3})));

  EXPECT_NE(roster_.Find(2), nullptr);
}

TEST_F(RosterTest, WhoWasRemovedIsNoMemberWhateverOthersSay) {
  EXPECT_TRUE(roster_.Learn(2, AheadBy(10, {1, 2, 3})));
  EXPECT_TRUE(applied_.Apply({.kind = ChangeKind::kAdd, .member = Of(3)}).ok());

  EXPECT_TRUE(applied_.Apply({.kind = ChangeKind::kRemove, .member = Of(3)}).ok());

  EXPECT_EQ(roster_.Find(3), nullptr);
  EXPECT_EQ(roster_.PeerIds(), (std::vector<uint64_t>{2}));
  EXPECT_FALSE(roster_.PeerUrls().contains(3));
}

}  // namespace
}  // namespace keyway::core
