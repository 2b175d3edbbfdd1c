// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/peers/peers.h"

#include <gtest/gtest.h>

#include "kernel/replica/testing/replica_test_util.h"

namespace keyway::core {
namespace {

class PeersTest : public testing::Test {
 protected:
  PeersTest() { member_.MakeRaft({1, 2, 3}); }

  static FrameHeader From(uint64_t id, FrameKind kind = FrameKind::kRaft, uint64_t incarnation = 12,
                          uint64_t start = 77) {
    return {.kind = kind, .cluster_id = 100, .from = id, .to = 1, .incarnation = incarnation, .start = start};
  }
  // A hello of a member that knows this one.
  void Hear(const FrameHeader& header, Hello hello) {
    std::string body;
    EncodeHello(hello, &body);
    Reader reader(body);
    peers_.OnHello(header, &reader);
    member_.Run();
  }
  Hello Knowing() const { return {.your_incarnation = 11, .your_start = member_.self.start}; }
  // The kinds of what was sent since.
  std::vector<FrameKind> Sent() {
    std::vector<FrameKind> kinds;
    for (const SentFrames::Frame& frame : member_.sent.Take()) kinds.push_back(frame.header().kind);
    return kinds;
  }
  // Says hello until it is heard.
  void Greet(uint64_t id, const LogPosition& found, uint64_t start = 77) {
    Hello hello = Knowing();
    hello.found = found;
    for (int i = 0; i < 2; ++i) Hear(From(id, FrameKind::kHello, 12, start), hello);
  }

  TestMember member_;
  Roster roster_{&member_.self, member_.raft, &member_.state.members};
  Farewells farewells_{&member_.self, member_.raft, &member_.state};
  Incarnations incarnations_{&roster_, &member_.state, &member_.engine};
  Peers peers_{{&member_.self, member_.raft, &roster_, &farewells_, &incarnations_, &member_.port}};
};

TEST_F(PeersTest, HearsAMemberOnceItHasShownWhoItIs) {
  EXPECT_FALSE(peers_.IsHeard(From(2)));
  EXPECT_EQ(Sent(), (std::vector<FrameKind>{FrameKind::kHello}));

  Greet(2, {1, 5});

  EXPECT_TRUE(peers_.IsHeard(From(2)));
  EXPECT_TRUE(incarnations_.IsKept(2));
  EXPECT_FALSE(peers_.IsHeard(From(2, FrameKind::kRaft, 12, 78)));  // Another process.
}

TEST_F(PeersTest, AMemberThatIsRolledBackStopsCountingAsUpgraded) {
  peers_.OnConnection(2, true);
  Hello hello = Knowing();
  Hear(From(2, FrameKind::kHello), hello);
  EXPECT_EQ(peers_.VersionsOf(2).report.supported, kClusterVersionNewest);
  EXPECT_TRUE(peers_.VersionsOf(2).is_current);

  peers_.OnConnection(2, false);
  peers_.OnConnection(2, true);
  EXPECT_FALSE(peers_.VersionsOf(2).is_current);

  hello.versions.supported = kClusterVersionFloor;
  Hear(From(2, FrameKind::kHello, 12, 78), hello);
  EXPECT_EQ(peers_.VersionsOf(2).report.supported, kClusterVersionFloor);
  EXPECT_EQ(peers_.FindMemberBelowFloor(), 0u);
}

TEST_F(PeersTest, AMemberBelowTheFloorIsNeitherHeardNorRefused) {
  peers_.OnConnection(2, true);
  Sent();
  Hello hello = Knowing();
  hello.versions.supported = kClusterVersionFloor - 1;
  for (int i = 0; i < 2; ++i) Hear(From(2, FrameKind::kHello), hello);

  EXPECT_TRUE(Sent().empty());
  EXPECT_FALSE(peers_.IsHeard(From(2)));
  EXPECT_EQ(peers_.FindMemberBelowFloor(), 2u);
  peers_.OnConnection(2, false);
  EXPECT_EQ(peers_.FindMemberBelowFloor(), 0u);
}

TEST_F(PeersTest, OnlyAProvenMemberCountsAsBelowTheFloor) {
  const VersionReport old = {.supported = kClusterVersionFloor - 1};
  for (const uint64_t id : {2, 9}) {
    peers_.OnConnection(id, true);
    Hear(From(id, FrameKind::kHello), {.versions = old});
  }
  Hello joining = Knowing();
  joining.joins = true;
  joining.versions = old;
  Hear(From(2, FrameKind::kHello), joining);

  EXPECT_EQ(peers_.FindMemberBelowFloor(), 0u);
}

TEST_F(PeersTest, ARequestToFinalizeCountsOnlyForTheProcessThatItNames) {
  Hello hello = Knowing();
  hello.versions.requests_finalization = true;
  Hear(From(2, FrameKind::kHello), hello);
  EXPECT_TRUE(peers_.TakeFinalizationRequest());

  hello.your_start ^= 2;
  Hear(From(2, FrameKind::kHello), hello);
  EXPECT_FALSE(peers_.TakeFinalizationRequest());
}

// Ids stand in every reply to a client.
TEST_F(PeersTest, AStrangerIsNotHeardAndCausesNoMoreThanAQuestion) {
  EXPECT_FALSE(peers_.IsHeard(From(9)));
  EXPECT_EQ(Sent(), (std::vector<FrameKind>{FrameKind::kHello, FrameKind::kHello}));  // To 2 and 3.
  EXPECT_FALSE(peers_.IsHeard(From(9)));
  Hear(From(9, FrameKind::kHello), {.members = {{9, {.id = 9}}}, .applied = 100});

  EXPECT_TRUE(Sent().empty());
  EXPECT_EQ(roster_.Find(9), nullptr);
}

// Its proposal says by itself who asks for it: the node itself, or root.
TEST_F(PeersTest, NobodyIsTakenForAMemberThatHasNotStarted) {
  EXPECT_FALSE(peers_.IsProven(From(2, FrameKind::kPropose)));

  Greet(2, {1, 5});

  const FrameHeader next =
      From(2, FrameKind::kPropose, 12, 78);  // Its next process, before that has said hello.
  EXPECT_TRUE(peers_.IsHeard(next) && peers_.IsProven(next));
  EXPECT_FALSE(peers_.IsHeard(From(2, FrameKind::kPropose, 99, 78)));
}

TEST_F(PeersTest, WhoKnowsOurNumbersMayNameNewMembers) {
  Hello hello = Knowing();
  hello.applied = 100;
  hello.members = {{9, {.id = 9, .peer_urls = {"http://9:1"}}}};

  Hear(From(9, FrameKind::kHello), hello);

  EXPECT_NE(roster_.Find(9), nullptr);
  EXPECT_EQ(member_.sent.peers, (std::vector<uint64_t>{2, 3, 9}));
}

TEST_F(PeersTest, RefusesAMemberWithAnotherDataDirectory) {
  Greet(2, {1, 5});
  Sent();

  EXPECT_FALSE(peers_.IsHeard(From(2, FrameKind::kRaft, 99, 78)));

  EXPECT_EQ(Sent(), (std::vector<FrameKind>{FrameKind::kRefused}));
}

// Its disk was set back to an earlier moment: it has forgotten what it acknowledged.
TEST_F(PeersTest, RefusesAMemberWithAnOlderCopyOfItsDirectory) {
  Greet(2, {1, 5});
  peers_.Note({.kind = raft::MessageKind::kAppendResponse, .from = 2, .to = 1, .term = 2, .index = 50});
  Sent();

  Greet(2, {2, 49}, 78);

  EXPECT_FALSE(peers_.IsHeard(From(2, FrameKind::kRaft, 12, 78)));
  const std::vector<SentFrames::Frame> frames = member_.sent.Take();
  const auto refusal = std::find_if(frames.begin(), frames.end(), [](const SentFrames::Frame& frame) {
    return frame.header().kind == FrameKind::kRefused;
  });
  ASSERT_NE(refusal, frames.end());
  Reader reader(refusal->body());
  EXPECT_TRUE(DecodeRefusal(&reader)->lost_data);
}

TEST_F(PeersTest, ObeysNoRefusalThatIsForAnotherProcess) {
  std::string body;
  EncodeRefusal({"go", 11, member_.self.start + 1, true}, &body);
  Reader reader(body);
  EXPECT_FALSE(peers_.OnRefusal(From(2, FrameKind::kRefused), &reader).has_value());

  body.clear();
  EncodeRefusal({"go", 11, member_.self.start, true}, &body);
  Reader other(body);
  const auto refused = peers_.OnRefusal(From(9, FrameKind::kRefused), &other);
  ASSERT_TRUE(refused.has_value());
  EXPECT_FALSE(refused->is_for_good);  // A stranger cannot know.
}

// The last term there is would end all elections.
TEST_F(PeersTest, BelievesNoTermThatNoHistoryGetsTo) {
  EXPECT_TRUE(peers_.IsTermPossible(From(2), 1000));
  EXPECT_FALSE(peers_.IsTermPossible(From(2), uint64_t{1} << 62));
}

TEST_F(PeersTest, TellsWhoWasRemovedWhenTheOthersKnow) {
  farewells_.Bid(*member_.state.members.Find(3));
  incarnations_.Forget(3);
  ASSERT_TRUE(member_.state.members.Apply({.kind = ChangeKind::kRemove, .member = {.id = 3}}).ok());
  peers_.Update();
  EXPECT_EQ(member_.sent.peers, (std::vector<uint64_t>{2, 3}));  // Still to be told.

  EXPECT_FALSE(peers_.CheckSender(From(3)));
  EXPECT_EQ(Sent().size(), member_.raft->removals_settled() ? 1u : 0u);

  EXPECT_FALSE(farewells_.Tick());
  member_.Pass(60'000);
  EXPECT_TRUE(farewells_.Tick());
}

TEST_F(PeersTest, TellsWhichMembersAreConnected) {
  const MetricLabels of_2 = {{"Local", "1"}, {"Remote", "2"}}, of_3 = {{"Local", "1"}, {"Remote", "3"}};
  const auto known = [&](const MetricLabels& of) {
    return *member_.registry.Gauge("etcd_network_known_peers", "", of);
  };
  const auto active = [&](const MetricLabels& of) {
    return *member_.registry.Gauge("etcd_network_active_peers", "", of);
  };

  peers_.Update();
  peers_.OnConnection(2, true);
  EXPECT_EQ(known(of_2) + known(of_3), 2u);
  EXPECT_EQ(active(of_2), 1u);
  EXPECT_EQ(active(of_3), 0u);

  peers_.OnConnection(2, false);
  peers_.OnConnection(2, true);
  ASSERT_TRUE(member_.state.members.Apply({.kind = ChangeKind::kRemove, .member = {.id = 2}}).ok());
  peers_.Update();
  EXPECT_EQ(known(of_2) + active(of_2), 0u);
  EXPECT_EQ(*member_.registry.Counter("etcd_network_disconnected_peers_total", "", of_2), 1u);
}

}  // namespace
}  // namespace keyway::core
