// SPDX-License-Identifier: Apache-2.0
//
// Mistakes that lead to two clusters with state = "auto": an offline recovery beside a healthy majority, and stale member
// lists.
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>

#include "tests/sim/world/auto_world.h"

namespace keyway::sim {
namespace {

constexpr uint64_t kPatienceNs = 60 * kSecond;

// Returns whether a put through `slot` is acknowledged.
bool WriteThrough(AutoWorld* world, size_t slot) {
  const size_t before = world->acknowledged_count();
  for (int attempt = 0; attempt < 20 && world->acknowledged_count() == before; ++attempt) {
    world->SubmitPut(slot);
    world->Pass(kSecond);
  }
  return world->acknowledged_count() > before;
}

// The first three machines list only each other. Any further machines list all.
bool GrowCluster(AutoWorld* world, size_t count) {
  for (size_t slot = 0; slot < count; ++slot) {
    world->machine(slot).listed = slot < 3 ? 3 : count;
    world->Start(slot);
  }
  return world->RunUntil(kPatienceNs, [&] { return world->AreVoters(count); }) && WriteThrough(world, 0);
}

void ReplaceFirstThreeWhileIsolated(AutoWorld* world) {
  for (size_t slot = 0; slot < 3; ++slot) world->LoseDisk(slot);
  world->Isolate(3);
  world->Isolate(4);
  for (size_t slot = 0; slot < 3; ++slot) world->Start(slot);
}

TEST(TwoClusters, AQuorumKeepsItsWritesBesideAForcedMember) {
  for (uint64_t seed = 1; seed <= 12; ++seed) {
    SCOPED_TRACE(seed);
    AutoWorld world(seed, 3, 3);
    ASSERT_TRUE(GrowCluster(&world, 3));
    const uint64_t second = world.MemberIdOf(1), third = world.MemberIdOf(2);
    world.RecoverAlone(0, /*keeps_ids=*/seed % 2 == 0);
    world.Start(0);
    ASSERT_TRUE(WriteThrough(&world, 1));
    ASSERT_TRUE(world.RunUntil(kPatienceNs, [&] {
      return world.HasConflictAlarm(0) && world.HasConflictAlarm(1) && world.HasConflictAlarm(2);
    })) << world.failure();

    for (int step = 0; step < 8; ++step) {
      const size_t slot = world.random().Below(3);
      world.Stop(slot);
      if (world.random().Coin()) world.Start(slot);
      world.Start(world.random().Below(3));
      world.Pass(world.random().Below(20 * kSecond));
    }
    for (size_t slot = 0; slot < 3; ++slot) world.Start(slot);
    ASSERT_TRUE(WriteThrough(&world, 1)) << world.failure() << world.Describe();
    ASSERT_EQ(world.MemberIdOf(1), second);
    ASSERT_EQ(world.MemberIdOf(2), third);
    ASSERT_EQ(world.FindLostWrite(2), "");

    world.Stop(0);
    EXPECT_TRUE(world.RunUntil(kPatienceNs, [&] { return !world.HasConflictAlarm(1); }));
  }
}

TEST(TwoClusters, AMemberKeepsTheWritesThatAForcedMemberLacks) {
  AutoWorld world(1, 3, 3);
  ASSERT_TRUE(GrowCluster(&world, 3));
  world.Stop(0);
  ASSERT_TRUE(WriteThrough(&world, 1));
  const uint64_t second = world.MemberIdOf(1);
  world.Stop(1);
  world.Stop(2);
  world.RecoverAlone(0, /*keeps_ids=*/true);
  world.Start(0);
  world.Start(1);
  world.Pass(kPatienceNs);
  EXPECT_EQ(world.MemberIdOf(1), second);
  EXPECT_TRUE(world.HasConflictAlarm(0) && world.HasConflictAlarm(1));

  world.Start(2);
  ASSERT_TRUE(WriteThrough(&world, 1));
  EXPECT_EQ(world.FindLostWrite(1), "");
}

TEST(TwoClusters, RepeatingTheRecoveryDoesNotWinTheOldMembers) {
  for (const bool keeps_ids : {false, true}) {
    AutoWorld world(1, 3, 3);
    ASSERT_TRUE(GrowCluster(&world, 3));
    const uint64_t second = world.MemberIdOf(1);
    world.RecoverAlone(0, keeps_ids);
    if (!keeps_ids) world.Start(0);  // A forced member is held back even without any contact.
    ASSERT_TRUE(WriteThrough(&world, 1));
    world.Pass(10 * kSecond);
    for (size_t slot = 0; slot < 3; ++slot) world.Stop(slot);
    for (int restart = 0; restart < 5; ++restart) {  // Its term overtakes that of the others.
      world.Start(0);
      world.Pass(kSecond);
      world.Stop(0);
    }

    world.RecoverAlone(0, keeps_ids);
    world.Start(0);
    world.Start(1);
    world.Pass(kPatienceNs);

    EXPECT_EQ(world.MemberIdOf(1), second) << keeps_ids << world.failure();
    EXPECT_TRUE(world.HasConflictAlarm(1)) << keeps_ids;
  }
}

TEST(TwoClusters, MembersThatWereAllForcedRaiseTheAlarm) {
  AutoWorld world(1, 3, 3);
  ASSERT_TRUE(GrowCluster(&world, 3));
  for (size_t slot = 0; slot < 3; ++slot) world.RecoverAlone(slot, /*keeps_ids=*/true);
  for (size_t slot = 0; slot < 3; ++slot) world.Start(slot);
  world.Pass(kPatienceNs);
  for (size_t slot = 0; slot < 3; ++slot)
    EXPECT_TRUE(world.HasConflictAlarm(slot)) << slot << world.failure();
}

TEST(TwoClusters, AStoppedMemberJoinsTheSuccessorWithoutAnAlarm) {
  for (const bool keeps_ids : {false, true}) {
    AutoWorld world(1, 3, 3);
    ASSERT_TRUE(GrowCluster(&world, 3));
    const uint64_t second = world.MemberIdOf(1);
    world.Stop(1);
    world.Stop(2);
    world.machine(1).is_unchecked = true;
    world.RecoverAlone(0, keeps_ids);
    world.Start(0);
    world.Pass(5 * kSecond);
    world.Start(1);
    bool had_alarm = false;
    EXPECT_TRUE(world.RunUntil(kPatienceNs,
                               [&] {
                                 had_alarm = had_alarm || world.HasConflictAlarm(0);
                                 return world.MemberIdOf(1) != 0 && world.MemberIdOf(1) != second;
                               }))
        << keeps_ids << world.failure();
    EXPECT_FALSE(had_alarm) << keeps_ids;
  }
}

TEST(TwoClusters, AMemberReturnsLongAfterTwoRecoveriesInARow) {
  for (const int choices : {0, 1, 2, 3}) {
    SCOPED_TRACE(choices);
    AutoWorld world(1, 3, 3);
    ASSERT_TRUE(GrowCluster(&world, 3));
    const uint64_t second = world.MemberIdOf(1);
    world.Stop(1);
    world.Stop(2);
    world.machine(1).is_unchecked = true;
    for (const bool keeps_ids : {(choices & 1) != 0, (choices & 2) != 0}) {
      world.RecoverAlone(0, keeps_ids);
      world.Start(0);
      ASSERT_TRUE(WriteThrough(&world, 0));
      world.Pass(90 * kSecond);
    }
    world.Start(1);
    const bool has_joined = world.RunUntil(
        kPatienceNs, [&] { return world.MemberIdOf(1) != 0 && world.MemberIdOf(1) != second; });
    // force_new_cluster forgets which members the recovery before it has removed.
    EXPECT_EQ(has_joined, choices != 2) << world.failure();
    EXPECT_EQ(world.HasConflictAlarm(1), !has_joined);
  }
}

// Like two restores of one backup, two bootstraps with state = "new" give the same cluster and member IDs.
void ConfigureRepeatableIds(AutoWorld* world) {
  for (size_t slot = 0; slot < 3; ++slot) {
    world->machine(slot).is_unchecked = true;
    world->machine(slot).adjust = [](core::CoreConfig* config) {
      config->join_existing = config->policy.start.is_auto = false;
      config->policy.start.has_aliases = true;
    };
  }
}

// The first two machines start over, and the third returns with the earlier data.
void CheckQuorumOutlastsOldMember(AutoWorld* world) {
  world->Stop(2);
  for (size_t slot = 0; slot < 2; ++slot) world->LoseDisk(slot);
  for (size_t slot = 0; slot < 2; ++slot) world->Start(slot);
  ASSERT_TRUE(WriteThrough(world, 0)) << world->failure();
  const uint64_t old_term = world->node(2).log_record().acknowledged.hard_state.term;
  world->Start(2);
  for (size_t slot = 0; slot < 3; ++slot) {
    world->Pass(10 * kSecond);
    ASSERT_TRUE(WriteThrough(world, 0)) << world->failure() << world->Describe();
    EXPECT_TRUE(world->HasConflictAlarm(1));
    EXPECT_EQ(world->node(2).core()->raft()->term(), old_term);
    EXPECT_EQ(world->node(2).core()->raft()->leader(), 0U);
    world->Stop(slot);
    world->Start(slot);
  }
}

TEST(TwoClusters, AMemberOfAnEarlierClusterWithTheSameIdsNeitherStopsNorFollowsTheQuorum) {
  for (uint64_t seed = 1; seed <= 8; ++seed) {
    SCOPED_TRACE(seed);
    AutoWorld world(seed, 3, 3);
    ConfigureRepeatableIds(&world);
    // With an odd seed, the first and the third machine have never met.
    for (size_t slot = seed % 2; slot < 3; ++slot) world.Start(slot);
    ASSERT_TRUE(WriteThrough(&world, 2)) << world.failure();
    world.Pass(10 * kSecond);
    CheckQuorumOutlastsOldMember(&world);
  }
}

TEST(TwoClusters, EmptyNodesListenUntilTheirClusterHasRedialed) {
  AutoWorld world(1, 5, 3);
  ASSERT_TRUE(GrowCluster(&world, 5));
  ReplaceFirstThreeWhileIsolated(&world);
  world.Pass(1500 * kMillisecond);
  world.network().HealAll();
  world.Pass(kPatienceNs);
  EXPECT_EQ(world.failure(), "");
  EXPECT_EQ(world.MemberIdOf(0) | world.MemberIdOf(1) | world.MemberIdOf(2), 0U);
}

TEST(TwoClusters, TheFirstContactRaisesTheAlarmOnBothSides) {
  AutoWorld world(1, 5, 3);
  ASSERT_TRUE(GrowCluster(&world, 5));
  const uint64_t survivor = world.MemberIdOf(3);
  for (size_t slot = 0; slot < 3; ++slot) world.machine(slot).is_unchecked = true;
  ReplaceFirstThreeWhileIsolated(&world);
  ASSERT_TRUE(WriteThrough(&world, 0));
  const uint64_t newcomer = world.MemberIdOf(0);

  world.network().HealAll();
  world.Pass(kPatienceNs);
  for (size_t slot = 0; slot < 5; ++slot) EXPECT_TRUE(world.HasConflictAlarm(slot)) << slot;
  EXPECT_EQ(world.MemberIdOf(0), newcomer);
  EXPECT_EQ(world.MemberIdOf(3), survivor);
}

}  // namespace
}  // namespace keyway::sim
