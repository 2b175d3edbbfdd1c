// SPDX-License-Identifier: Apache-2.0
//
// Members that come and go at bad moments: defects that seeds have found, in few steps.
#include <gtest/gtest.h>

#include <string>

#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

// It may have voted for somebody. Who has heard of it before must know it again, also after a restart, and also
// before the member has published itself.
TEST(Membership, AnEmptiedFounderIsRefusedByOneThatHasRestarted) {
  Swarm swarm;
  swarm.spares = 0;
  Cluster cluster(1, swarm, false);
  Script script(&cluster);
  cluster.StartAll();
  const auto remembers = [&](size_t node, size_t other) {
    const core::Core* core = cluster.node(node).core();
    return core->remembers(cluster.node(other).core()->member_id());
  };
  ASSERT_TRUE(cluster.RunUntil(10 * kSecond, [&] { return remembers(0, 1) && remembers(1, 0); }));
  ASSERT_EQ(cluster.node(0).core()->raft()->leader(), 0u);  // Nothing is published.

  cluster.node(0).Kill(false);
  cluster.node(1).Kill(false);
  cluster.node(1).Wipe();
  for (const auto& [from, to] : {std::pair(1, 2), std::pair(2, 1)}) cluster.network().Block(from, to, true);
  ASSERT_TRUE(cluster.StartAlone(0));
  ASSERT_TRUE(cluster.StartAlone(1));
  cluster.RunUntil(cluster.scheduler().now_ns() + 10 * kSecond, nullptr);
  EXPECT_NE(cluster.failure().find("node 2 stopped: refused by member"), std::string::npos)
      << cluster.failure();
  EXPECT_NE(cluster.failure().find("another data directory"), std::string::npos) << cluster.failure();
}

// Who joins knows nobody, and can only wait for it.
TEST(Membership, OneThatJoinsIsNamedAlthoughTheFirstHelloWasLost) {
  Swarm swarm;
  swarm.spares = 1;
  Cluster cluster(1, swarm, false);
  Script script(&cluster);
  cluster.StartAll();
  ASSERT_TRUE(script.Put(0, "a", "0"));
  ASSERT_TRUE(script.AddLearner(0, SimNetwork::UrlOf(3)));
  cluster.network().faults.loss_ppm = 1'000'000;
  ASSERT_TRUE(cluster.StartAlone(3));
  cluster.RunUntil(cluster.scheduler().now_ns() + 500 * kMillisecond, nullptr);
  ASSERT_EQ(cluster.node(3).core()->raft(), nullptr);

  cluster.network().faults.loss_ppm = 0;
  EXPECT_TRUE(cluster.RunUntil(cluster.scheduler().now_ns() + 10 * kSecond, [&] {
    const raft::Raft* raft = cluster.node(3).core()->raft();
    return raft != nullptr && raft->applied_index() > 1;
  }));
  EXPECT_EQ(cluster.failure(), "");
}

// After the next restart the transport refused the whole list of peers for its sake, and nobody led again.
TEST(Membership, OneAtAUrlThatTheTransportRefusesIsNotAdded) {
  Swarm swarm;
  swarm.spares = 1;
  Cluster cluster(1, swarm, false);
  Script script(&cluster);
  cluster.StartAll();
  ASSERT_TRUE(script.Put(0, "a", "0"));

  EXPECT_FALSE(script.AddLearner(0, "http://nobody:2380"));

  EXPECT_TRUE(script.AddLearner(0, SimNetwork::UrlOf(3)));
  EXPECT_EQ(cluster.node(0).core()->membership().members().size(), 4u);
}

// The news that the removal is committed reaches only the member that was asked. Whoever takes its answer for the end
// of it switches the removed one off, whose vote the others still need.
TEST(Membership, ARemovalIsAnsweredByAFollowerWhenItIsSettled) {
  Swarm swarm;
  swarm.voters = 4;
  swarm.spares = 0;
  Cluster cluster(1, swarm, false);
  Script script(&cluster);
  cluster.StartAll();
  ASSERT_TRUE(script.Put(0, "a", "0"));
  cluster.RunUntil(cluster.now_ns() + 5 * kSecond, nullptr);  // The next entry must be the removal.
  const auto raft = [&](size_t node) { return cluster.node(node).core()->raft(); };
  size_t leader = 0;
  while (raft(leader)->role() != raft::Role::kLeader) ++leader;
  const size_t asked = (leader + 1) % 4, third = (leader + 2) % 4, fourth = (leader + 3) % 4;
  const uint64_t before = raft(leader)->last_index();
  MemberAsk ask(KW_REQ_MEMBER_REMOVE, cluster.node(leader).core()->member_id());

  cluster.network().faults.tells_silence = false;  // Else another one leads soon, and settles it.
  cluster.AllowRemoval(leader);
  cluster.Submit(asked, &ask.request.req);
  cluster.RunUntil(cluster.now_ns() + 5 * kSecond, [&] { return raft(leader)->commit_index() > before; });
  for (size_t to : {third, fourth}) cluster.network().Block(leader, to, true);
  cluster.RunUntil(cluster.now_ns() + 800 * kMillisecond, nullptr);
  EXPECT_FALSE(ask.is_done);
  cluster.network().HealAll();

  EXPECT_TRUE(cluster.RunUntil(cluster.now_ns() + 10 * kSecond, [&] { return ask.is_done; }));
  EXPECT_EQ(ask.code, KW_OK);
  cluster.node(leader).Kill(true);
  cluster.node(asked).Kill(true);
  EXPECT_TRUE(cluster.RunUntil(cluster.now_ns() + 20 * kSecond, [&] {
    return raft(third)->role() == raft::Role::kLeader || raft(fourth)->role() == raft::Role::kLeader;
  }));
  EXPECT_EQ(cluster.failure(), "");
}

// The log of the one that would be left may begin with a snapshot: its next restart lost everything. With two left it
// could refuse the other for ever.
TEST(Membership, MostVotersKeepTheirDataAlsoAfterARemoval) {
  Swarm swarm;
  swarm.voters = 3;
  swarm.spares = 0;
  swarm.volatile_stores = 1;
  Cluster cluster(1, swarm, false);
  Script script(&cluster);
  cluster.StartAll();
  ASSERT_TRUE(script.Put(0, "a", "0"));
  const auto remove = [&](size_t node) {
    return script.ChangeMembers(2, KW_REQ_MEMBER_REMOVE, cluster.node(node).core()->member_id());
  };

  EXPECT_FALSE(remove(1));

  cluster.AllowRemoval(0);  // It may end before the answer is there.
  EXPECT_TRUE(remove(0));
  EXPECT_EQ(cluster.failure(), "");
}

// Somebody has emptied its directory. It knows nobody, and waited for ever once the hellos to it were lost.
TEST(Membership, AnEmptiedMemberIsToldAlthoughTheFirstHelloWasLost) {
  Swarm swarm;
  swarm.spares = 1;
  Cluster cluster(1, swarm, false);
  Script script(&cluster);
  cluster.StartAll();
  ASSERT_TRUE(script.Put(0, "a", "0"));
  ASSERT_TRUE(script.AddLearner(0, SimNetwork::UrlOf(3)));
  ASSERT_TRUE(cluster.StartAlone(3));
  ASSERT_TRUE(cluster.RunUntil(cluster.scheduler().now_ns() + 10 * kSecond, [&] {
    const Member* member = cluster.node(0).core()->membership().FindByPeerUrls({SimNetwork::UrlOf(3)});
    return member->incarnation != 0;
  }));

  cluster.node(3).Kill(false);
  cluster.node(3).Wipe();
  cluster.network().faults.loss_ppm = 1'000'000;
  ASSERT_TRUE(cluster.StartAlone(3));
  cluster.RunUntil(cluster.scheduler().now_ns() + 500 * kMillisecond, nullptr);
  cluster.network().faults.loss_ppm = 0;
  cluster.RunUntil(cluster.scheduler().now_ns() + 20 * kSecond, nullptr);

  EXPECT_NE(cluster.failure().find("another data directory"), std::string::npos) << cluster.failure();
}

// Until its publication, the member list shows no client URLs of a new member, and the leader does not count it as started.
TEST(Membership, ANewMemberIsPublishedBeforeItIsReady) {
  for (const bool is_learner : {false, true}) {
    Swarm swarm;
    swarm.spares = 1;
    Cluster cluster(1, swarm, false);
    Script script(&cluster);
    for (const size_t founder : {0, 1}) ASSERT_TRUE(cluster.StartAlone(founder));
    ASSERT_TRUE(script.Put(0, "a", "0"));
    if (is_learner) {
      ASSERT_TRUE(script.AddLearner(0, SimNetwork::UrlOf(3)));
    }
    const size_t slot = is_learner ? 3 : 2;
    ASSERT_TRUE(cluster.StartAlone(slot));
    const core::Core& core = *cluster.node(slot).core();

    // The limit is below that of the wait for the publication.
    ASSERT_TRUE(cluster.RunUntil(cluster.scheduler().now_ns() + 3 * kSecond, [&] { return core.state()->serving != 0; }));

    const Member* const own = core.membership().Find(core.member_id());
    ASSERT_NE(own, nullptr);
    EXPECT_NE(own->incarnation, 0u) << (is_learner ? "an added learner" : "a late founder");
    EXPECT_EQ(cluster.failure(), "");
  }
}

}  // namespace
}  // namespace keyway::sim
