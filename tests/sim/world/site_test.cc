// SPDX-License-Identifier: Apache-2.0
//
// Sites under chosen faults. The draw "sites" puts switchovers under random faults and the linearizability check.
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>
#include <vector>

#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

// Slots 0 to 2 are the site "east", and slots 3 to 5 the site "west".
class TwoSiteWorld {
 public:
  static constexpr size_t kSlots = 6, kFirstWest = 3, kSteps = 6;

  explicit TwoSiteWorld(uint64_t seed, uint32_t preferred_leaders = 0)
      : cluster(seed, MakeSwarm(preferred_leaders), false) {
    cluster.StartAll();
    EXPECT_TRUE(script.Put(0, "first", "1"));
    Pass(2 * kSecond);
    for (size_t slot = kFirstWest; slot < kSlots; ++slot) {
      EXPECT_TRUE(script.AddLearner(0, SimNetwork::UrlOf(slot)));
      EXPECT_TRUE(cluster.StartAlone(slot));
    }
    Pass(4 * kSecond);
    for (size_t slot = 0; slot < kSlots; ++slot) ids.push_back(cluster.node(slot).core()->member_id());
  }

  void Pass(uint64_t ns) { cluster.RunUntil(cluster.scheduler().now_ns() + ns, nullptr); }

  // Returns kSlots if no member leads.
  size_t FindLeader() {
    for (size_t slot = 0; slot < kSlots; ++slot) {
      if (cluster.IsUp(slot) && cluster.node(slot).core()->raft()->role() == raft::Role::kLeader) return slot;
    }
    return kSlots;
  }

  void CutSites() {
    for (size_t east = 0; east < kFirstWest; ++east) {
      for (size_t west = kFirstWest; west < kSlots; ++west) Cut(east, west);
    }
  }

  void Cut(size_t a, size_t b) {
    cluster.network().Block(a, b, true);
    cluster.network().Block(b, a, true);
  }

  void Crash(size_t begin, size_t end) {
    for (size_t slot = begin; slot < end; ++slot) cluster.KillMachine(slot, true);
  }

  void Heal() {
    cluster.network().HealAll();
    for (size_t slot = 0; slot < kSlots; ++slot) {
      if (cluster.IsUp(slot)) continue;
      EXPECT_TRUE(cluster.StartAlone(slot)) << "slot " << slot;
    }
  }

  // The steps of a switchover to the west promote slots 3 to 5, and then demote slots 0 to 2.
  static size_t SlotOfStep(size_t step) { return (step + kFirstWest) % kSlots; }

  const MemberAsk& BeginStep(size_t step, size_t via) {
    const uint16_t kind = step < kFirstWest ? KW_REQ_MEMBER_PROMOTE : KW_REQ_MEMBER_DEMOTE;
    cluster.Submit(via, &asks.emplace_back(kind, ids[SlotOfStep(step)]).request.req);
    return asks.back();
  }

  bool FinishStep(size_t step) {
    for (size_t attempt = 0; attempt < 30 && cluster.IsUp(0); ++attempt) {
      const Member* const member = cluster.node(0).core()->membership().Find(ids[SlotOfStep(step)]);
      if (member != nullptr && member->is_learner == (step >= kFirstWest)) return true;
      const MemberAsk& ask = BeginStep(step, 0);
      cluster.RunUntil(cluster.scheduler().now_ns() + 10 * kSecond, [&] { return ask.is_done; });
      if (ask.code != KW_OK) Pass(500 * kMillisecond);
    }
    return false;
  }

  void SwitchOver() {
    for (size_t step = 0; step < kSteps; ++step) EXPECT_TRUE(FinishStep(step)) << "step " << step;
  }

  void ExpectPrimary(const std::string& site) {
    for (size_t slot = 0; slot < kSlots; ++slot) {
      const auto found = script.ReadAll(slot);
      ASSERT_TRUE(found.has_value()) << "slot " << slot << " " << cluster.failure();
      EXPECT_EQ(script.Missing(*found), "");
      const Membership& members = cluster.node(slot).core()->membership();
      EXPECT_EQ(members.members().size(), kSlots);
      for (const auto& [id, member] : members.members()) {
        EXPECT_EQ(member.is_learner, member.site != site) << member.name;
        EXPECT_EQ(member.is_standby, member.site != site) << member.name;
      }
    }
    EXPECT_EQ(cluster.failure(), "");
  }

  std::deque<MemberAsk> asks;  // These must outlive the cluster.
  Cluster cluster;
  Script script{&cluster};
  std::vector<uint64_t> ids;

 private:
  static Swarm MakeSwarm(uint32_t preferred_leaders) {
    Swarm swarm;
    swarm.spares = 3;
    swarm.has_sites = true;
    swarm.promote_after_ms = 100;
    swarm.preferred_leaders = preferred_leaders;
    return swarm;
  }
};

enum class SiteFault : uint8_t {
  kCrashLeader,
  kCrashSubject,
  kCrashEast,
  kCrashWest,
  kCrashAll,
  kCutSites,
  kCutLeader
};

void InjectSiteFault(TwoSiteWorld* world, SiteFault fault, size_t leader, size_t subject) {
  switch (fault) {
    case SiteFault::kCrashLeader:
      return world->Crash(leader, leader + 1);
    case SiteFault::kCrashSubject:
      return world->Crash(subject, subject + 1);
    case SiteFault::kCrashEast:
      return world->Crash(0, TwoSiteWorld::kFirstWest);
    case SiteFault::kCrashWest:
      return world->Crash(TwoSiteWorld::kFirstWest, TwoSiteWorld::kSlots);
    case SiteFault::kCrashAll:
      return world->Crash(0, TwoSiteWorld::kSlots);
    case SiteFault::kCutSites:
      return world->CutSites();
    case SiteFault::kCutLeader:
      for (size_t other = 0; other < TwoSiteWorld::kSlots; ++other) {
        if (other != leader) world->Cut(leader, other);
      }
  }
}

TEST(Sites, ASwitchoverSurvivesEachFaultAtEveryStep) {
  uint64_t seed = 0;
  for (uint8_t fault = 0; fault <= static_cast<uint8_t>(SiteFault::kCutLeader); ++fault) {
    // The fault comes before the change is proposed, while it is replicated, or after it is committed.
    for (const uint64_t delay_ns : {uint64_t{0}, kMillisecond, 4 * kMillisecond, 50 * kMillisecond}) {
      TwoSiteWorld world(++seed);
      for (size_t step = 0; step < TwoSiteWorld::kSteps; ++step) {
        SCOPED_TRACE(testing::Message() << "seed " << seed << ", step " << step);
        ASSERT_TRUE(world.script.Put(step, "before" + std::to_string(step), "1"));
        const size_t leader = world.FindLeader();
        ASSERT_LT(leader, TwoSiteWorld::kSlots);
        world.BeginStep(step, leader);
        world.Pass(delay_ns);
        InjectSiteFault(&world, static_cast<SiteFault>(fault), leader, TwoSiteWorld::SlotOfStep(step));
        // A side without a quorum must not acknowledge a write that is lost later.
        world.script.Put(1, "east" + std::to_string(step), "1", 2 * kSecond);
        world.script.Put(4, "west" + std::to_string(step), "1", 2 * kSecond);
        world.Heal();
        world.Pass(4 * kSecond);
        ASSERT_TRUE(world.FinishStep(step)) << world.cluster.failure();
      }
      world.ExpectPrimary("west");
    }
  }
}

TEST(Sites, DemotedMembersAreNoPartOfTheQuorum) {
  TwoSiteWorld world(1);
  world.SwitchOver();
  world.CutSites();
  EXPECT_TRUE(world.script.Put(4, "west", "1"));
  EXPECT_FALSE(world.script.Put(0, "east", "1"));
  EXPECT_FALSE(world.script.ReadAll(0).has_value());
}

TEST(Sites, RolesSurviveARestartOfAllMembers) {
  TwoSiteWorld world(1);
  world.SwitchOver();
  world.Pass(10 * kSecond);
  world.Crash(0, TwoSiteWorld::kSlots);
  world.Heal();
  world.Pass(5 * kSecond);
  world.ExpectPrimary("west");
}

TEST(Sites, DemotingTheLeaderNeedsNoElectionTimeout) {
  TwoSiteWorld world(1);
  const size_t leader = world.FindLeader();
  const uint64_t begin_ns = world.cluster.scheduler().now_ns();
  ASSERT_TRUE(world.script.ChangeMembers(4, KW_REQ_MEMBER_DEMOTE, world.ids[leader]));
  ASSERT_TRUE(world.script.Put(leader, "after", "1"));
  EXPECT_LT(world.cluster.scheduler().now_ns() - begin_ns, 500 * kMillisecond);
}

TEST(Sites, ADemotionThatWouldCostTheQuorumIsRefused) {
  TwoSiteWorld world(1);
  const size_t leader = world.FindLeader(), down = (leader + 1) % 3, other = (leader + 2) % 3;
  world.Crash(down, down + 1);
  world.Pass(3 * kSecond);
  EXPECT_FALSE(world.script.ChangeMembers(leader, KW_REQ_MEMBER_DEMOTE, world.ids[other]));
  EXPECT_TRUE(world.script.ChangeMembers(leader, KW_REQ_MEMBER_DEMOTE, world.ids[down]));
  EXPECT_TRUE(world.script.ChangeMembers(leader, KW_REQ_MEMBER_DEMOTE, world.ids[other]));
  EXPECT_FALSE(world.script.ChangeMembers(leader, KW_REQ_MEMBER_DEMOTE, world.ids[leader]));
}

TEST(LeaderPriority, ThePreferredVoterLeadsOnceItHasCaughtUpAndAStandbyNever) {
  TwoSiteWorld world(1, 0b100'100);
  world.Pass(5 * kSecond);
  EXPECT_EQ(world.FindLeader(), 2U);
  world.Crash(2, 3);
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(world.script.Put(0, "key" + std::to_string(i), "1"));
  world.Heal();
  world.Pass(15 * kSecond);
  ASSERT_EQ(world.FindLeader(), 2U);
  const uint64_t terms = world.cluster.raft_checker().terms();
  world.Pass(30 * kSecond);
  EXPECT_EQ(world.cluster.raft_checker().terms(), terms);

  world.SwitchOver();
  world.Pass(10 * kSecond);
  EXPECT_EQ(world.FindLeader(), 5U);
  world.ExpectPrimary("west");
}

TEST(LeaderPriority, APreferredVoterThatKeepsFailingIsLeftAlone) {
  TwoSiteWorld world(1, 0b100);
  const uint64_t terms = world.cluster.raft_checker().terms();
  for (int round = 0; round < 30; ++round) {
    world.Crash(2, 3);
    world.Pass(2 * kSecond);
    world.Heal();
    world.Pass(6 * kSecond);
  }
  // Without the back-off, each round would have two elections.
  EXPECT_LE(world.cluster.raft_checker().terms() - terms, 8U);
  EXPECT_EQ(world.cluster.failure(), "");
}

}  // namespace
}  // namespace keyway::sim
