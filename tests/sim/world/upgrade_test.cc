// SPDX-License-Identifier: Apache-2.0
//
// Rolling upgrades, step by step. A release is simulated by the cluster versions that it supports.
#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "tests/sim/world/cluster_internal.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

constexpr uint32_t kToday = kClusterVersionNewest;
constexpr uint32_t kFloor = kClusterVersionFloor;
constexpr core::Release kRelease07 = MakeOldRelease(7);
constexpr uint64_t kDelayNs = 20 * kSecond;

struct Response {
  bool is_done = false;
  uint32_t detail = KW_DETAIL_NONE;
  int32_t code = KW_OK;
  std::string text;
  kw_versions versions{};  // Its pointers are dangling.
};

class Upgrade : public ::testing::Test {
 protected:
  // Starts three voters with this release. A fourth machine is spare.
  void Start(const core::Release& release, uint64_t finalize_after_ns = kDelayNs) {
    Launch(release, finalize_after_ns, 1);
    ASSERT_TRUE(script_->Put(0, "first", "1"));
    Pass(kSecond);
  }
  // Does the same, but lets no time pass. The first `upgraded_count` members run this release.
  void Launch(const core::Release& release, uint64_t finalize_after_ns, uint64_t seed,
              size_t upgraded_count = 0) {
    script_.reset();
    cluster_.reset();
    Swarm swarm;
    swarm.spares = 1;
    swarm.finalize_after_ms = finalize_after_ns / kMillisecond;
    swarm.log_entries_kept = 0;
    swarm.log_entries_per_truncation = 1;
    cluster_ = std::make_unique<Cluster>(seed, swarm, false);
    script_ = std::make_unique<Script>(cluster_.get());
    for (size_t slot = upgraded_count; slot < 3; ++slot) cluster_->InstallRelease(slot, release);
    cluster_->StartAll();
  }
  void TearDown() override { cluster_.reset(); }

  void Pass(uint64_t ns) { cluster_->RunUntil(cluster_->scheduler().now_ns() + ns, nullptr); }
  void Restart(size_t slot, const core::Release& release) {
    cluster_->KillMachine(slot, false);
    cluster_->InstallRelease(slot, release);
    ASSERT_TRUE(cluster_->StartAlone(slot)) << cluster_->node(slot).failure();
    Pass(3 * kSecond);
  }
  void RestartAll(const core::Release& release) {
    for (size_t slot = 0; slot < 3; ++slot) Restart(slot, release);
  }
  // Kills all members, and starts the first `count` with this release.
  void StopAllAndUpgrade(size_t count) {
    for (size_t slot = 0; slot < 3; ++slot) cluster_->KillMachine(slot, true);
    for (size_t slot = 0; slot < count; ++slot) {
      cluster_->InstallRelease(slot, kThisRelease);
      ASSERT_TRUE(cluster_->StartAlone(slot)) << cluster_->node(slot).failure();
    }
  }
  // Leaves three members of release 0.8 at cluster version 7.
  void StartUnfinalized() {
    Start(kRelease07, 0);
    RestartAll(kRelease08);
    ExpectAllAt(7);
  }
  // Returns the message with which the member stops, or an empty string.
  std::string AwaitStop(size_t slot) {
    cluster_->AllowStopForRelease(slot);
    SimNode& node = cluster_->node(slot);
    cluster_->RunUntil(cluster_->scheduler().now_ns() + 20 * kSecond,
                       [&] { return !node.failure().empty(); });
    return node.failure();
  }
  bool IsReady(size_t slot) { return cluster_->node(slot).core()->state()->serving != 0; }
  uint32_t VersionAt(size_t slot) { return cluster_->node(slot).core()->membership().version(); }
  size_t FindFollower() { return Leads(cluster_->node(0)) ? 1 : 0; }
  size_t FindLeader() { return Leads(cluster_->node(0)) ? 0 : Leads(cluster_->node(1)) ? 1 : 2; }

  void Submit(size_t slot, uint16_t kind) {
    response_ = {};
    request_ = {.req = {.size = sizeof request_, .kind = kind, .caller = {.kind = KW_CALLER_ANONYMOUS}},
                .revision = 2};
    request_.req.ctx = &response_;
    request_.req.done = [](kw_request* self, int32_t code, const kw_error* error, kw_reply* reply) {
      auto* const response = static_cast<Response*>(self->ctx);
      *response = {.is_done = true, .code = code};
      if (error != nullptr) response->detail = error->detail;
      if (error != nullptr) response->text = error->text;
      if (reply != nullptr && reply->versions != nullptr) response->versions = *reply->versions;
      if (reply != nullptr) reply->release(reply);
    };
    cluster_->Submit(slot, &request_.req);
  }
  Response Ask(size_t slot, uint16_t kind) {
    Submit(slot, kind);
    EXPECT_TRUE(cluster_->RunUntil(cluster_->scheduler().now_ns() + 20 * kSecond, [this] {
      return response_.is_done;
    })) << cluster_->failure();
    return response_;
  }
  void ExpectAllAt(uint32_t version) {
    ASSERT_EQ(cluster_->failure(), "");
    for (size_t slot = 0; slot < 3; ++slot) EXPECT_EQ(VersionAt(slot), version) << slot;
  }

  kw_compact_request request_{};
  Response response_;
  std::unique_ptr<Script> script_;
  std::unique_ptr<Cluster> cluster_;
};

TEST_F(Upgrade, ANewClusterNeedsNoWaitingEvenIfUpgradesAreManual) {
  Start(kThisRelease, 0);
  Pass(500 * kMillisecond);
  ExpectAllAt(kToday);
  EXPECT_EQ(Ask(0, KW_REQ_CLUSTER_VERSION).versions.upgrade, KW_UPGRADE_NONE + 0U);
  EXPECT_EQ(Ask(0, KW_REQ_FINALIZE_UPGRADE).versions.cluster_version, kToday);
}

TEST_F(Upgrade, TheFirstRequestOfANewClusterFindsItsFeaturesActive) {
  for (uint64_t seed = 1; seed <= 12; ++seed) {
    Launch(kThisRelease, kDelayNs, seed);
    const size_t slot = seed % 3;
    ASSERT_TRUE(cluster_->RunUntil(cluster_->scheduler().now_ns() + 20 * kSecond, [&] {
      const auto* const core = cluster_->node(slot).core();
      return core != nullptr && core->raft() != nullptr && core->raft()->leader() != 0;
    }));
    ASSERT_LT(VersionAt(slot), kToday) << seed;
    EXPECT_EQ(Ask(slot, KW_REQ_CLUSTER_VERSION).versions.cluster_version, kToday) << seed;
  }
}

TEST_F(Upgrade, IsFinalizedAfterTheDelayWhichARollbackRestarts) {
  Start(kRelease08);
  RestartAll(kThisRelease);
  const kw_versions scheduled = Ask(0, KW_REQ_CLUSTER_VERSION).versions;
  EXPECT_EQ(scheduled.upgrade, KW_UPGRADE_SCHEDULED + 0U);
  EXPECT_EQ(scheduled.target_version, kToday);
  EXPECT_NEAR(static_cast<double>(scheduled.finalize_in_ms), 17'000, 1000);

  const size_t follower = FindFollower();
  Restart(follower, kRelease08);
  Pass(2 * kDelayNs);
  ExpectAllAt(kFloor);
  EXPECT_EQ(Ask(FindLeader(), KW_REQ_CLUSTER_VERSION).versions.upgrade, KW_UPGRADE_BLOCKED + 0U);

  Restart(follower, kThisRelease);
  Pass(kDelayNs - 5 * kSecond);
  ExpectAllAt(kFloor);
  Pass(5 * kSecond);
  ExpectAllAt(kToday);
}

TEST_F(Upgrade, IsFinalizedManuallyThroughAFollower) {
  Start(kRelease08, 0);
  Restart(0, kThisRelease);
  const Response refused = Ask(0, KW_REQ_FINALIZE_UPGRADE);
  EXPECT_EQ(refused.detail, KW_DETAIL_UPGRADE_NOT_READY + 0U);
  EXPECT_NE(refused.text.find("supports only cluster version 8"), std::string::npos) << refused.text;

  RestartAll(kThisRelease);
  Pass(100 * kSecond);
  EXPECT_EQ(Ask(0, KW_REQ_CLUSTER_VERSION).versions.upgrade, KW_UPGRADE_MANUAL + 0U);
  ExpectAllAt(kFloor);
  EXPECT_EQ(Ask(FindFollower(), KW_REQ_FINALIZE_UPGRADE).versions.cluster_version, kToday);
  for (size_t slot = 0; slot < 3; ++slot)
    EXPECT_EQ(Ask(slot, KW_REQ_CLUSTER_VERSION).versions.cluster_version, kToday);
}

TEST_F(Upgrade, WaitsForALearner) {
  Start(kRelease08);
  ASSERT_TRUE(script_->AddLearner(0, SimNetwork::UrlOf(3)));
  RestartAll(kThisRelease);
  EXPECT_NE(Ask(0, KW_REQ_FINALIZE_UPGRADE).text.find("is unreachable"), std::string::npos) << response_.text;
  Restart(3, kRelease08);
  Pass(2 * kDelayNs);
  ExpectAllAt(kFloor);
  Restart(3, kThisRelease);
  Pass(kDelayNs);
  ExpectAllAt(kToday);
}

// The leader has the report of a process that no longer exists, and has not noticed that it is gone.
TEST_F(Upgrade, IsNotFinalizedOnTheReportOfAMemberThatIsBeingRolledBack) {
  Start(kRelease08, 0);
  RestartAll(kThisRelease);
  const size_t leader = FindLeader();
  const size_t follower = FindFollower();
  cluster_->node(follower).Pause(cluster_->scheduler().now_ns() + kSecond);
  Submit(leader, KW_REQ_FINALIZE_UPGRADE);
  Pass(100 * kMillisecond);

  Restart(follower, kRelease08);
  Pass(10 * kSecond);

  EXPECT_TRUE(response_.is_done);
  EXPECT_NE(response_.code, KW_OK);
  ExpectAllAt(kFloor);
  EXPECT_TRUE(script_->Put(follower, "second", "2"));
}

TEST_F(Upgrade, AMemberThatIsTooOldIsRefusedWhenItJoins) {
  Start(kThisRelease);
  Pass(kSecond);
  ASSERT_TRUE(script_->AddLearner(0, SimNetwork::UrlOf(3)));
  cluster_->InstallRelease(3, kRelease08);
  ASSERT_TRUE(cluster_->StartAlone(3));
  SimNode& joiner = cluster_->node(3);

  ASSERT_TRUE(cluster_->RunUntil(cluster_->scheduler().now_ns() + 20 * kSecond,
                                 [&] { return !joiner.failure().empty(); }));

  EXPECT_EQ(joiner.failure_reason(), FailureReason::kFormatTooNew);
  EXPECT_NE(joiner.failure().find("supports cluster version 8, but"), std::string::npos) << joiner.failure();
  EXPECT_EQ(joiner.core()->member_id(), 0U);
}

TEST_F(Upgrade, TheVersionSurvivesASnapshotAndARestartAndKeepsAnOldReleaseOut) {
  Start(kThisRelease);
  for (int i = 0; i < 5; ++i) {
    ASSERT_TRUE(script_->Put(0, "key", std::to_string(i)));
    Pass(kSecond);
  }
  ASSERT_GT(cluster_->node(FindLeader()).core()->raft()->first_index(), 8U);
  ASSERT_TRUE(script_->AddLearner(0, SimNetwork::UrlOf(3)));
  Restart(3, kThisRelease);
  EXPECT_EQ(VersionAt(3), kToday);

  cluster_->KillMachine(3, true);
  cluster_->InstallRelease(3, kRelease08);
  EXPECT_FALSE(cluster_->StartAlone(3));
  EXPECT_EQ(cluster_->node(3).failure_reason(), FailureReason::kFormatTooNew);

  cluster_->KillMachine(3, true);
  cluster_->InstallRelease(3, kThisRelease);
  ASSERT_TRUE(cluster_->StartAlone(3));
  EXPECT_EQ(VersionAt(3), kToday);
}

// ---- the floor ----

TEST_F(Upgrade, OlderDataIsRaisedToTheFloorWithoutALostMember) {
  for (uint32_t version = kClusterVersionOldest; version < kFloor; ++version) {
    SCOPED_TRACE(version);
    Start(MakeOldRelease(version), 0);
    ExpectAllAt(version);
    StopAllAndUpgrade(2);

    ASSERT_TRUE(script_->Put(version % 2, "second", "2"));
    EXPECT_EQ(VersionAt(version % 2), kFloor);

    Restart(2, kThisRelease);
    Pass(2 * kDelayNs);
    ExpectAllAt(kFloor);
    RestartAll(kRelease08);
    EXPECT_EQ(script_->ReadAll(2), script_->acknowledged());
    ExpectAllAt(kFloor);
  }
}

TEST_F(Upgrade, AFollowerAsksALeaderOfRelease08ForTheFloor) {
  StartUnfinalized();
  const size_t follower = FindFollower();
  Restart(follower, kThisRelease);
  ASSERT_TRUE(script_->Put(follower, "second", "2"));
  Pass(kSecond);
  ExpectAllAt(kFloor);
  EXPECT_TRUE(IsReady(follower));
}

TEST_F(Upgrade, AMemberServesNoClientWhileItsLeaderCannotReachTheFloor) {
  StartUnfinalized();
  const size_t leader = FindLeader(), follower = FindFollower(), lost = 3 - leader - follower;
  cluster_->KillMachine(lost, false);
  cluster_->KillMachine(follower, false);
  cluster_->InstallRelease(follower, kThisRelease);
  ASSERT_TRUE(cluster_->StartAlone(follower));
  ASSERT_TRUE(script_->Put(leader, "second", "2"));
  ASSERT_EQ(FindLeader(), leader);

  Unwaited local_read({.serializable = true, .txn = {.then_ops = {{.kind = KW_OP_RANGE, .key = "first"}}}});
  cluster_->Submit(follower, local_read.holder.get());
  EXPECT_FALSE(script_->Put(follower, "third", "3"));
  Pass(10 * kSecond);
  EXPECT_TRUE(local_read.is_done);
  EXPECT_NE(local_read.code, KW_OK);
  EXPECT_FALSE(IsReady(follower));
  EXPECT_EQ(Ask(follower, KW_REQ_CLUSTER_VERSION).versions.cluster_version, 7U);

  Restart(leader, kThisRelease);
  EXPECT_TRUE(script_->Put(follower, "third", "3"));
  EXPECT_EQ(VersionAt(follower), kFloor);
}

// It replays the entries from before the floor, and must not ask for a finalization meanwhile.
TEST_F(Upgrade, AMemberThatLagsBelowTheFloorKeepsTheWayBackOpen) {
  Start(kRelease07, 0);
  StopAllAndUpgrade(2);
  ASSERT_TRUE(script_->Put(0, "second", "2"));
  cluster_->network().SetSlow(FindLeader(), 2, 400 * kMillisecond);
  Restart(2, kThisRelease);
  Pass(kDelayNs);
  ExpectAllAt(kFloor);
}

TEST_F(Upgrade, AMemberThatIsUpgradedPastRelease08StopsOnlyItself) {
  for (const bool is_beside_release_08 : {false, true}) {
    Start(kRelease07, 0);
    if (is_beside_release_08) Restart(1, kRelease08);
    cluster_->KillMachine(0, false);
    cluster_->InstallRelease(0, kThisRelease);
    ASSERT_TRUE(cluster_->StartAlone(0));

    const std::string failure = AwaitStop(0);
    EXPECT_TRUE(failure.contains("supports only cluster version 7")) << failure;
    EXPECT_TRUE(failure.contains("stop all members")) << failure;
    Pass(60 * kSecond);  // It is started again and again.
    EXPECT_TRUE(script_->Put(2, "second", "2"));

    Restart(0, kRelease07);
    EXPECT_EQ(script_->ReadAll(0), script_->acknowledged());
    ExpectAllAt(7);
  }
}

TEST_F(Upgrade, AQuorumDoesNotRaiseTheVersionBesideARunningOldMember) {
  Start(kRelease07, 0);
  StopAllAndUpgrade(2);
  ASSERT_TRUE(cluster_->StartAlone(2));
  cluster_->AllowStopForRelease(1);
  EXPECT_TRUE(AwaitStop(0).contains("stop all members"));
  EXPECT_EQ(cluster_->node(2).failure(), "");

  for (size_t slot = 0; slot < 2; ++slot) cluster_->InstallRelease(slot, kRelease07);
  RestartAll(kRelease07);
  EXPECT_EQ(script_->ReadAll(0), script_->acknowledged());
  ExpectAllAt(7);
}

TEST_F(Upgrade, AnOldMemberThatReturnsStopsNoOther) {
  Start(kRelease07, 0);
  StopAllAndUpgrade(2);
  ASSERT_TRUE(script_->Put(0, "second", "2"));
  ASSERT_TRUE(cluster_->StartAlone(2));

  const std::string failure = AwaitStop(2);
  EXPECT_TRUE(failure.contains("but the cluster has finalized version 8")) << failure;
  Pass(60 * kSecond);
  EXPECT_TRUE(script_->Put(1, "third", "3"));
  Restart(2, kThisRelease);
  ExpectAllAt(kFloor);
}

// RaftChecker fails the run if two members have different entries with one index and term.
TEST_F(Upgrade, AMixedBootstrapWritesOneFirstEntry) {
  for (uint64_t seed = 1; seed <= 12; ++seed) {
    SCOPED_TRACE(seed);
    Launch(kRelease08, kDelayNs, seed, /*upgraded_count=*/1 + (seed % 2));
    const uint32_t checksum = cluster_->node(2).core()->raft()->EntryAt(1).crc32c;
    EXPECT_EQ(cluster_->node(0).core()->raft()->EntryAt(1).crc32c, checksum);
    for (size_t slot = 0; slot < 3; ++slot) ASSERT_TRUE(script_->Put(slot, "key", std::to_string(slot)));
    Pass(2 * kDelayNs);
    ExpectAllAt(kFloor);
  }
}

TEST(NewCluster, OfOneMemberBeginsAtTheFloor) {
  Swarm swarm;
  swarm.voters = 1;
  Cluster cluster(1, swarm, false);
  Script script(&cluster);
  cluster.StartAll();
  const auto has_members = [&] { return !cluster.node(0).core()->membership().members().empty(); };
  ASSERT_TRUE(has_members() || cluster.RunUntil(kSecond, has_members));
  EXPECT_EQ(cluster.node(0).core()->membership().version(), kFloor);
}

}  // namespace
}  // namespace keyway::sim
