// SPDX-License-Identifier: Apache-2.0
//
// [cluster] state = "auto" and safe stops, in scripted scenarios and under random faults. KEYWAY_AUTO_SEEDS sets the number
// of random runs.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <memory>
#include <string>
#include <vector>

#include "kernel/service/testing/service_test_util.h"
#include "tests/sim/world/auto_world.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

constexpr uint64_t kAutoSettleNs = 90 * kSecond;

testing::AssertionResult ReachesVoters(AutoWorld* world, size_t count) {
  if (!world->RunUntil(kAutoSettleNs, [&] { return world->AreVoters(count); })) {
    return testing::AssertionFailure()
           << "no cluster of " << count << " voters: " << world->failure() << world->Describe();
  }
  for (size_t slot = 0; slot < count; ++slot) {
    const std::string lost = world->FindLostWrite(slot);
    if (!lost.empty()) return testing::AssertionFailure() << "lost write: " << lost << world->failure();
  }
  return testing::AssertionSuccess();
}

void StartWithData(AutoWorld* world, size_t count) {
  for (size_t slot = 0; slot < count; ++slot) world->Start(slot);
  ASSERT_TRUE(ReachesVoters(world, count));
  for (int i = 0; i < 30; ++i) world->SubmitPut(0);
  ASSERT_TRUE(world->RunUntil(kAutoSettleNs, [&] { return world->acknowledged_count() == 30; }));
}

TEST(AutoState, BootstrapsOnlyWhenAllMembersHaveConfirmed) {
  AutoWorld world(1, 3, 3);
  world.Start(0);
  world.Start(1);
  world.Start(2);
  world.Isolate(2);
  world.Pass(60 * kSecond);
  EXPECT_EQ(world.MemberIdOf(0) | world.MemberIdOf(1) | world.MemberIdOf(2), 0U);

  world.network().HealAll();
  ASSERT_TRUE(ReachesVoters(&world, 3));
}

TEST(AutoState, ANewClusterBeginsAtTheFloor) {
  AutoWorld world(1, 3, 3);
  for (size_t slot = 0; slot < 3; ++slot) world.Start(slot);
  ASSERT_TRUE(world.RunUntil(kAutoSettleNs, [&] {
    return world.MemberIdOf(0) != 0 && !world.node(0).core()->membership().members().empty();
  }));
  EXPECT_EQ(world.node(0).core()->membership().version(), kClusterVersionFloor);
}

// The two releases would write different first entries.
TEST(AutoState, EmptyNodesOfTwoReleasesDoNotBootstrap) {
  AutoWorld world(1, 3, 3);
  world.machine(2).adjust = [](core::CoreConfig* config) {
    config->policy.release = {kClusterVersionOldest, 8};
  };
  for (size_t slot = 0; slot < 3; ++slot) world.Start(slot);
  world.Pass(60 * kSecond);
  EXPECT_EQ(world.MemberIdOf(0) | world.MemberIdOf(1) | world.MemberIdOf(2), 0U);

  world.Stop(2);
  world.machine(2).adjust = nullptr;
  world.Start(2);
  EXPECT_TRUE(ReachesVoters(&world, 3));
}

TEST(AutoState, AMemberThatReplaysItsFirstEntriesCanBeDiagnosedWithoutALeader) {
  size_t checked = 0;
  for (uint64_t seed = 1; seed <= 10; ++seed) {
    core::Asked<kw_request> who(KW_REQ_WHO_AM_I);
    who.get()->flags = KW_REQ_SERIALIZABLE;
    AutoWorld world(seed, 3, 3);
    const auto is_published = [&] {
      const core::Core* const core = world.node(0).core();
      const Member* const own = core == nullptr ? nullptr : core->membership().Find(core->member_id());
      return own != nullptr && own->incarnation != 0;
    };
    for (size_t slot = 0; slot < 3; ++slot) world.Start(slot);
    ASSERT_TRUE(world.RunUntil(kAutoSettleNs, is_published));
    world.SubmitPut(0);  // Its entry takes the commit index to the log.
    ASSERT_TRUE(world.RunUntil(kAutoSettleNs, [&] { return world.acknowledged_count() == 1; }));
    for (size_t slot = 0; slot < 3; ++slot) world.Stop(slot);

    world.Start(0);
    world.Pass(200 * kMillisecond);
    if (!is_published()) continue;
    ++checked;
    world.node(0).Submit(who.get());
    // The member first looks for a leader, for two election timeouts.
    EXPECT_TRUE(world.RunUntil(2 * kSecond, [&] { return who.answers != 0; })) << "seed " << seed;
    EXPECT_TRUE(who.is_ok()) << "seed " << seed;
  }
  EXPECT_GT(checked, 0U);
}

TEST(AutoState, AMemberThatCrashesDuringTheBootstrapFinishesIt) {
  size_t interrupted = 0;
  for (uint64_t call = 1; call < 60; ++call) {
    AutoWorld world(call, 2, 2);
    world.Start(0);
    world.Start(1);
    world.Pass(3 * kSecond);  // An empty node only listens at first.
    world.node(1).DieAtCall(call);
    interrupted +=
        world.RunUntil(5 * kSecond, [&] { return world.MemberIdOf(0) != 0 && !world.node(1).is_running(); });
    ASSERT_TRUE(ReachesVoters(&world, 2)) << call;
  }
  EXPECT_GT(interrupted, 0U);
}

TEST(AutoState, TheLeaderThatLosesItsDiskReturnsAtOnceAsANewMember) {
  AutoWorld world(1, 3, 3);
  ASSERT_NO_FATAL_FAILURE(StartWithData(&world, 3));
  const size_t leader = world.FindLeader().value();
  const uint64_t old_id = world.MemberIdOf(leader);
  world.LoseDisk(leader);
  world.Start(leader);
  ASSERT_TRUE(ReachesVoters(&world, 3));
  EXPECT_TRUE(world.latest_membership()->IsRemoved(old_id));
}

TEST(AutoState, EmptyNodesWaitWhileTheOnlyMemberWithDataIsAway) {
  AutoWorld world(1, 3, 3);
  ASSERT_NO_FATAL_FAILURE(StartWithData(&world, 3));
  world.Stop(0);
  for (const size_t slot : {size_t{1}, size_t{2}}) {
    world.LoseDisk(slot);
    world.Start(slot);
  }
  world.Pass(60 * kSecond);
  world.Start(0);
  world.Pass(60 * kSecond);
  EXPECT_EQ(world.failure(), "");
  EXPECT_EQ(world.MemberIdOf(1) | world.MemberIdOf(2), 0U);
}

TEST(AutoState, ASecondNodeWithTheSameNameWaitsUntilTheFirstIsUnreachable) {
  AutoWorld world(1, 4, 3);
  ASSERT_NO_FATAL_FAILURE(StartWithData(&world, 3));
  const size_t first = (world.FindLeader().value() + 1) % 3;
  const uint64_t first_id = world.MemberIdOf(first);
  world.machine(3).name_of = first;
  world.Start(3);
  world.Pass(60 * kSecond);
  EXPECT_EQ(world.MemberIdOf(3), 0U);
  ASSERT_EQ(world.MemberIdOf(first), first_id);

  world.Stop(first);
  ASSERT_TRUE(world.RunUntil(kAutoSettleNs, [&] { return world.MemberIdOf(3) != 0; }));
  // The first one returns after the members have stopped dialing it, and has to find out by itself.
  world.Pass(120 * kSecond);
  const uint64_t second_id = world.MemberIdOf(3);
  world.Start(first);
  world.Pass(60 * kSecond);
  EXPECT_EQ(world.failure(), "");
  EXPECT_EQ(world.MemberIdOf(first), 0U);
  EXPECT_EQ(world.MemberIdOf(3), second_id);
}

TEST(AutoState, NodesWithALongerListJoinTogetherAndNeverBootstrap) {
  for (const size_t initial : {size_t{1}, size_t{3}}) {
    AutoWorld world(1, 7, initial);
    ASSERT_NO_FATAL_FAILURE(StartWithData(&world, initial));
    for (size_t slot = 0; slot < initial; ++slot) world.Isolate(slot);
    for (size_t slot = initial; slot < 7; ++slot) {
      world.machine(slot).listed = 7;
      world.Start(slot);
    }
    world.Pass(20 * kSecond);
    world.network().HealAll();
    ASSERT_TRUE(ReachesVoters(&world, 7)) << initial;
  }
}

TEST(AutoState, ANodeThatListsOnlyItselfJoinsTheClusterThatContactsIt) {
  AutoWorld world(1, 3, 3);
  ASSERT_NO_FATAL_FAILURE(StartWithData(&world, 3));
  world.LoseDisk(0);
  world.machine(0).listed = 1;
  world.Start(0);
  ASSERT_TRUE(ReachesVoters(&world, 3));
}

TEST(AutoState, NodesWithAShortListDoNotBootstrapAfterTheirClusterFallsSilent) {
  for (const bool authenticates : {true, false}) {
    for (const size_t listed : {size_t{1}, size_t{2}}) {
      AutoWorld world(1, 5, 5);
      ASSERT_NO_FATAL_FAILURE(StartWithData(&world, 5));
      // The cluster has no quorum, so it cannot admit the first node before it falls silent.
      for (size_t slot = 0; slot < 3; ++slot) world.Stop(slot);
      for (size_t slot = 0; slot < listed; ++slot) {
        world.LoseDisk(slot);
        world.machine(slot).listed = listed;
        world.machine(slot).adjust = [authenticates](core::CoreConfig* config) {
          config->policy.start.authenticates_peers = authenticates;
        };
      }
      world.Start(0);
      world.Pass(5 * kSecond);
      for (size_t slot = 3; slot < 5; ++slot) world.Stop(slot);
      world.Start(listed - 1);
      world.Pass(30 * kSecond);
      EXPECT_EQ(world.failure(), "") << listed;
      EXPECT_EQ(world.MemberIdOf(0), 0U) << listed;
    }
  }
}

TEST(AutoState, ANodeJoinsThroughALeaderThatItsListLacks) {
  AutoWorld world(1, 5, 3);
  ASSERT_NO_FATAL_FAILURE(StartWithData(&world, 3));
  for (const size_t slot : {size_t{3}, size_t{4}}) {
    world.machine(slot).listed = 5;
    world.Start(slot);
  }
  ASSERT_TRUE(ReachesVoters(&world, 5));
  while (world.FindLeader().value() < 3) {
    const size_t leader = world.FindLeader().value();
    world.Stop(leader);
    world.Pass(5 * kSecond);
    world.Start(leader);
    ASSERT_TRUE(ReachesVoters(&world, 5));
  }
  world.LoseDisk(0);
  world.Start(0);
  ASSERT_TRUE(ReachesVoters(&world, 5));
}

TEST(AutoState, NoNodeIsAdmittedWithoutAuthenticatedPeers) {
  AutoWorld world(1, 4, 3);
  for (size_t slot = 0; slot < 3; ++slot) {
    world.machine(slot).adjust = [](core::CoreConfig* config) {
      config->policy.start.authenticates_peers = false;
    };
  }
  ASSERT_NO_FATAL_FAILURE(StartWithData(&world, 3));
  world.machine(3).listed = 4;
  world.LoseDisk(0);
  world.Start(0);
  world.Start(3);
  world.Pass(60 * kSecond);
  EXPECT_EQ(world.MemberIdOf(0) | world.MemberIdOf(3), 0U);
  EXPECT_FALSE(world.latest_membership()->HasRemoved());
}

TEST(SafeStop, OfTwoVotersThatAskAtOnceOneWaitsUntilTheOtherIsBack) {
  for (uint64_t seed = 1; seed <= 10; ++seed) {
    AutoWorld world(seed, 3, 3);
    ASSERT_NO_FATAL_FAILURE(StartWithData(&world, 3));
    world.Pass(2 * kSecond);
    const auto may_stop = [&](size_t slot) { return world.node(slot).core()->may_stop(); };
    for (size_t slot = 0; slot < 2; ++slot)
      world.node(slot).Post([](core::Core& core) { core.RequestStop(); });
    ASSERT_TRUE(world.RunUntil(kAutoSettleNs, [&] { return may_stop(0) || may_stop(1); })) << seed;
    const size_t first = may_stop(0) ? 0 : 1, second = 1 - first;
    world.Pass(kSecond);
    world.Stop(first);
    world.Pass(20 * kSecond);
    EXPECT_FALSE(may_stop(second)) << seed;
    EXPECT_EQ(world.node(2).core()->state()->safe_to_stop, 0U) << seed;
    world.Start(first);
    EXPECT_TRUE(world.RunUntil(kAutoSettleNs, [&] { return may_stop(second); })) << seed;
  }
}

TEST(SafeStop, WithAVoterDownTheOthersStopOnlyWhenAllOfThemAreSignaled) {
  for (const size_t size : {3, 5}) {
    AutoWorld world(1, size, size);
    ASSERT_NO_FATAL_FAILURE(StartWithData(&world, size));
    world.Pass(2 * kSecond);
    const size_t running = size / 2 + 1;
    for (size_t slot = running; slot < size; ++slot) world.Stop(slot);
    const auto count_stopping = [&] {
      size_t count = 0;
      for (size_t slot = 0; slot < running; ++slot) count += world.node(slot).core()->may_stop() ? 1 : 0;
      return count;
    };
    for (size_t slot = 0; slot < running; ++slot) {
      world.Pass(20 * kSecond);
      EXPECT_EQ(count_stopping(), 0U) << size;
      world.node(slot).Post([](core::Core& core) { core.RequestStop(); });
    }
    EXPECT_TRUE(world.RunUntil(kSecond, [&] { return count_stopping() == running; })) << size;
  }
}

TEST(SafeStop, AVoterWaitsUntilALostMemberHasBeenReplaced) {
  for (size_t stopping = 0; stopping < 2; ++stopping) {
    AutoWorld world(1, 3, 3);
    ASSERT_NO_FATAL_FAILURE(StartWithData(&world, 3));
    world.LoseDisk(2);
    world.Pass(5 * kSecond);
    world.node(stopping).Post([](core::Core& core) { core.RequestStop(); });
    world.Start(2);
    ASSERT_TRUE(world.RunUntil(kAutoSettleNs, [&] { return world.node(stopping).core()->may_stop(); }));
    const Member* const replacement = world.latest_membership()->Find(world.MemberIdOf(2));
    EXPECT_TRUE(replacement != nullptr && !replacement->is_learner) << stopping;
  }
}

// One random run of a StatefulSet. It changes its size and keeps the volumes, and its pods restart in any order.
class PodChaos {
 public:
  explicit PodChaos(uint64_t seed) : world_(seed, kSlots, 3), random_(world_.random()) {
    const auto election_ticks = static_cast<uint32_t>(random_.Between(5, 20));
    for (size_t slot = 0; slot < kSlots; ++slot) {
      world_.machine(slot).adjust = [=](core::CoreConfig* config) {
        config->election_ticks = election_ticks;
      };
    }
    faults_.delay_max_ns = random_.Between(1, 80) * kMillisecond;
    faults_.loss_ppm = random_.Coin() ? 0 : 50'000;
    faults_.duplicate_ppm = faults_.reorder_ppm = random_.Coin() ? 0 : 50'000;
  }

  testing::AssertionResult Run() {
    for (int round = 0; round < 7; ++round) {
      world_.network().faults = faults_;
      if (round != 0) random_.Coin() ? Scale(1 + 2 * random_.Below(4)) : LoseMinority();
      for (int step = 0; step < 12; ++step) RestartOrWrite();
      world_.network().faults = {};
      for (size_t slot = 0; slot < size_; ++slot) {
        world_.node(slot).DieAtCall(0);
        world_.Start(slot);
      }
      if (testing::AssertionResult result = ReachesVoters(&world_, size_); !result) return result;
    }
    return testing::AssertionSuccess();
  }

 private:
  static constexpr size_t kSlots = 7;

  void RestartOrWrite() {
    const size_t slot = random_.Below(size_);
    world_.Start(random_.Below(size_));
    if (random_.Chance(200'000)) world_.Stop(slot);
    if (random_.Chance(200'000)) world_.node(slot).DieAtCall(random_.Between(1, 200));
    world_.SubmitPut(random_.Below(size_));
    world_.Pass(random_.Below(1500 * kMillisecond));
  }

  void LoseMinority() {
    for (size_t count = 0; count < size_ / 2; ++count) world_.LoseDisk(random_.Below(size_));
  }

  void Scale(size_t size) {
    // One surplus member may miss its removal. The others stay idle after theirs.
    if (size < size_ && random_.Coin()) world_.Stop(size_ - 1);
    world_.Pass(kSecond);  // The leader must notice that, or it may remove a voter that the quorum needs.
    for (size_t slot = size; slot < size_; ++slot) world_.machine(slot).is_on = false;
    const auto is_pruned = [&] { return world_.latest_membership()->members().size() <= size; };
    for (int attempt = 0; attempt < 300 && !is_pruned(); ++attempt) {
      const std::string name = std::string("n").append(std::to_string(random_.Between(size + 1, size_)));
      if (const Member* const surplus = world_.latest_membership()->FindByName(name); surplus != nullptr) {
        world_.SubmitRemove(random_.Below(size), surplus->id);
        world_.Pass(500 * kMillisecond);
      }
    }
    world_.RunUntil(kAutoSettleNs, [&] { return size >= size_ || world_.AreVoters(size); });
    for (size_t slot = size; slot < size_; ++slot) world_.Stop(slot);
    for (size_t slot = 0; slot < size; ++slot) world_.machine(slot).listed = size;
    size_ = size;
  }

  AutoWorld world_;
  Random& random_;
  LinkFaults faults_;
  size_t size_ = 3;
};

uint64_t CountAutoSeeds(uint64_t fallback) {
  const char* const given = std::getenv("KEYWAY_AUTO_SEEDS");
  return given == nullptr ? fallback : std::strtoull(given, nullptr, 10);
}

TEST(AutoState, PodsScaleAndRestartInAnyOrder) {
  const uint64_t seeds = CountAutoSeeds(8);
  for (uint64_t seed = 1; seed <= seeds; ++seed) EXPECT_TRUE(PodChaos(seed).Run()) << "seed " << seed;
}

// One random run. Faults begin with the first start, so many of them hit the bootstrap.
class AutoChaos {
 public:
  explicit AutoChaos(uint64_t seed) : world_(seed, kSlots, 0), random_(world_.random()) {
    initial_ = std::vector<size_t>{1, 2, 3, 3, 3, 5}[random_.Below(6)];
    final_ = initial_ < 5 && random_.Coin() ? 5 : initial_;
    has_twin_ = initial_ >= 3 && random_.Chance(400'000);
    for (size_t slot = 0; slot < kSlots; ++slot)
      world_.machine(slot).listed = slot < initial_ ? initial_ : final_;
    world_.network().faults.loss_ppm = random_.Coin() ? 0 : 50'000;
    world_.network().faults.stall_ppm = random_.Coin() ? 0 : 2000;
    if (has_twin_) AddTwin();
  }

  testing::AssertionResult Run() {
    for (size_t slot = 0; slot < kSlots; ++slot) {
      if (slot < initial_ || (slot == kTwin && has_twin_)) world_.Start(slot);
    }
    world_.Pass(3 * kSecond);  // An empty node only listens at first.
    for (int step = 0; step < 60 && world_.failure().empty(); ++step) {
      InjectFault();
      world_.SubmitPut(random_.Below(final_));
      world_.Pass(random_.Below((world_.latest_membership() == nullptr ? 150 : 2000) * kMillisecond));
    }
    world_.network().HealAll();
    world_.network().faults = {};
    world_.network().resolve = nullptr;
    world_.Stop(kTwin);
    // A restart discards a bootstrap that can never get a quorum, because the other disks were lost in the meantime.
    for (size_t slot = 0; slot < final_; ++slot) {
      world_.node(slot).DieAtCall(0);
      if (world_.latest_membership() == nullptr || has_twin_) world_.Stop(slot);
      world_.Start(slot);
    }
    return ReachesVoters(&world_, final_);
  }

 private:
  static constexpr size_t kSlots = 6, kTwin = 5;

  // A second machine has the first one's name. Half of the time it also has its URL, which then resolves to either.
  void AddTwin() {
    AutoWorld::Machine& twin = world_.machine(kTwin);
    twin.listed = initial_;
    twin.name_of = 0;
    if (random_.Coin()) return;
    twin.url_of = 0;
    world_.network().resolve = [this](size_t named) { return named == 0 && random_.Coin() ? kTwin : named; };
  }

  // Returns whether a quorum of the disks remains without this one. A learner counts, because it may be promoted.
  bool MayLoseDisk(size_t victim) const {
    const Membership* const members = world_.latest_membership();
    if (has_twin_) return false;  // The twin is switched off in the end, which is a loss already.
    if (members == nullptr) {
      for (size_t slot = 0; slot < kSlots; ++slot) {
        if (bootstrapped_[slot]) return initial_ >= 3 && losses_since_bootstrap_ == 0;
      }
      return true;
    }
    size_t lost = 0;
    for (const auto& [id, member] : members->members()) {
      bool is_kept = false;
      for (size_t slot = 0; slot < kSlots; ++slot) {
        is_kept = is_kept || (slot != victim && world_.IncarnationOf(slot) == member.incarnation);
      }
      lost += is_kept ? 0 : 1;
    }
    return 2 * lost < members->Configuration().voters.size();
  }

  void InjectFault() {
    for (size_t slot = 0; slot < kSlots; ++slot) bootstrapped_[slot] |= world_.MemberIdOf(slot) != 0;
    const size_t slot = has_twin_ && random_.Chance(200'000) ? kTwin : random_.Below(final_);
    const size_t other = random_.Below(kSlots);
    switch (random_.Below(10)) {
      case 0:
        return world_.Stop(slot);
      case 1:
        return world_.node(slot).DieAtCall(random_.Between(1, 30));
      case 2:
        if (!MayLoseDisk(slot)) return;
        losses_since_bootstrap_ += std::ranges::count(bootstrapped_, true) != 0 ? 1U : 0U;
        world_.LoseDisk(slot);
        // The manual says to extend the member lists after a growth. A list with a minority could bootstrap by itself.
        if (initial_ < 3 && slot < initial_ && world_.latest_membership() != nullptr) {
          world_.machine(slot).listed = final_;
        }
        return world_.Start(slot);
      case 3:
        return random_.Coin() ? world_.Isolate(slot) : world_.network().Block(slot, other, true);
      case 4:
        return world_.network().Reset(slot, other, random_.Below(kSecond));
      case 5:
      case 6:
        return world_.network().HealAll();
      default:
        return world_.Start(slot);
    }
  }

  AutoWorld world_;
  Random& random_;
  size_t initial_ = 0, final_ = 0;
  bool has_twin_ = false;
  bool bootstrapped_[kSlots] = {};
  size_t losses_since_bootstrap_ = 0;
};

TEST(AutoState, OneClusterResultsFromLostDisksPartitionsAndTwins) {
  const uint64_t seeds = CountAutoSeeds(40);
  for (uint64_t seed = 1; seed <= seeds; ++seed) EXPECT_TRUE(AutoChaos(seed).Run()) << "seed " << seed;
}

}  // namespace
}  // namespace keyway::sim
