// SPDX-License-Identifier: Apache-2.0
//
// Rolling upgrades, step by step. A release is simulated by its table of features.
#include <gtest/gtest.h>

#include <memory>
#include <span>
#include <string>
#include <vector>

#include "tests/sim/world/cluster_internal.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

constexpr std::span<const Feature> kRelease01;
constexpr uint32_t kToday = kClusterVersionNewest;
constexpr uint64_t kDelayNs = 20 * kSecond;

// A later release, which differs from today's by one row. Compaction stands in for a new kind of request.
const std::vector<Feature>& NextRelease() {
  static const std::vector<Feature> kNext = [] {
    std::vector<Feature> features(std::begin(kFeatures), std::end(kFeatures));
    features.push_back({"new-compaction", kToday + 1, KW_REQ_COMPACT});
    return features;
  }();
  return kNext;
}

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
  void Start(std::span<const Feature> release, uint64_t finalize_after_ns = kDelayNs) {
    Launch(release, finalize_after_ns, 1);
    ASSERT_TRUE(script_->Put(0, "first", "1"));
  }
  // Does the same, but lets no time pass.
  void Launch(std::span<const Feature> release, uint64_t finalize_after_ns, uint64_t seed) {
    script_.reset();
    cluster_.reset();
    Swarm swarm;
    swarm.spares = 1;
    swarm.finalize_after_ms = finalize_after_ns / kMillisecond;
    swarm.log_entries_kept = 0;
    swarm.log_entries_per_truncation = 1;
    cluster_ = std::make_unique<Cluster>(seed, swarm, false);
    script_ = std::make_unique<Script>(cluster_.get());
    for (size_t slot = 0; slot < 3; ++slot) cluster_->InstallRelease(slot, release);
    cluster_->StartAll();
  }
  void TearDown() override { cluster_.reset(); }

  void Pass(uint64_t ns) { cluster_->RunUntil(cluster_->scheduler().now_ns() + ns, nullptr); }
  void Restart(size_t slot, std::span<const Feature> release) {
    cluster_->KillMachine(slot, false);
    cluster_->InstallRelease(slot, release);
    ASSERT_TRUE(cluster_->StartAlone(slot)) << cluster_->node(slot).failure();
    Pass(3 * kSecond);
  }
  void RestartAll(std::span<const Feature> release) {
    for (size_t slot = 0; slot < 3; ++slot) Restart(slot, release);
  }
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
  Start(kFeatures, 0);
  Pass(500 * kMillisecond);
  ExpectAllAt(kToday);
  EXPECT_EQ(Ask(0, KW_REQ_CLUSTER_VERSION).versions.upgrade, KW_UPGRADE_NONE + 0U);
  EXPECT_EQ(Ask(0, KW_REQ_FINALIZE_UPGRADE).versions.cluster_version, kToday);
}

TEST_F(Upgrade, TheFirstRequestOfANewClusterFindsItsFeaturesActive) {
  for (uint64_t seed = 1; seed <= 12; ++seed) {
    Launch(kFeatures, kDelayNs, seed);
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
  Start(kRelease01);
  RestartAll(kFeatures);
  const kw_versions scheduled = Ask(0, KW_REQ_CLUSTER_VERSION).versions;
  EXPECT_EQ(scheduled.upgrade, KW_UPGRADE_SCHEDULED + 0U);
  EXPECT_EQ(scheduled.target_version, kToday);
  EXPECT_NEAR(static_cast<double>(scheduled.finalize_in_ms), 17'000, 1000);

  const size_t follower = FindFollower();
  Restart(follower, kRelease01);
  Pass(2 * kDelayNs);
  ExpectAllAt(1);
  EXPECT_EQ(Ask(FindLeader(), KW_REQ_CLUSTER_VERSION).versions.upgrade, KW_UPGRADE_BLOCKED + 0U);

  Restart(follower, kFeatures);
  Pass(kDelayNs - 5 * kSecond);
  ExpectAllAt(1);
  Pass(5 * kSecond);
  ExpectAllAt(kToday);
}

TEST_F(Upgrade, IsFinalizedManuallyThroughAFollower) {
  Start(kRelease01, 0);
  Restart(0, kFeatures);
  const Response refused = Ask(0, KW_REQ_FINALIZE_UPGRADE);
  EXPECT_EQ(refused.detail, KW_DETAIL_UPGRADE_NOT_READY + 0U);
  EXPECT_NE(refused.text.find("supports only cluster version 1"), std::string::npos) << refused.text;

  RestartAll(kFeatures);
  Pass(100 * kSecond);
  EXPECT_EQ(Ask(0, KW_REQ_CLUSTER_VERSION).versions.upgrade, KW_UPGRADE_MANUAL + 0U);
  ExpectAllAt(1);
  EXPECT_EQ(Ask(FindFollower(), KW_REQ_FINALIZE_UPGRADE).versions.cluster_version, kToday);
  for (size_t slot = 0; slot < 3; ++slot)
    EXPECT_EQ(Ask(slot, KW_REQ_CLUSTER_VERSION).versions.cluster_version, kToday);
}

TEST_F(Upgrade, GoesFromVersion2WithARollback) {
  const std::span<const Feature> release02(&kFeatureVersionedState, 1);
  Start(release02, 0);
  Pass(kSecond);
  ExpectAllAt(2);
  RestartAll(kFeatures);
  Restart(FindFollower(), release02);
  EXPECT_NE(Ask(FindLeader(), KW_REQ_FINALIZE_UPGRADE).text.find("only cluster version 2"),
            std::string::npos);
  RestartAll(kFeatures);
  ExpectAllAt(2);
  EXPECT_EQ(Ask(0, KW_REQ_FINALIZE_UPGRADE).versions.cluster_version, kToday);
}

TEST_F(Upgrade, WaitsForALearner) {
  Start(kRelease01);
  ASSERT_TRUE(script_->AddLearner(0, SimNetwork::UrlOf(3)));
  RestartAll(kFeatures);
  EXPECT_NE(Ask(0, KW_REQ_FINALIZE_UPGRADE).text.find("is unreachable"), std::string::npos) << response_.text;
  Restart(3, kRelease01);
  Pass(2 * kDelayNs);
  ExpectAllAt(1);
  Restart(3, kFeatures);
  Pass(kDelayNs);
  ExpectAllAt(kToday);
}

// The leader has the report of a process that no longer exists, and has not noticed that it is gone.
TEST_F(Upgrade, IsNotFinalizedOnTheReportOfAMemberThatIsBeingRolledBack) {
  Start(kRelease01, 0);
  RestartAll(kFeatures);
  const size_t leader = FindLeader();
  const size_t follower = FindFollower();
  cluster_->node(follower).Pause(cluster_->scheduler().now_ns() + kSecond);
  Submit(leader, KW_REQ_FINALIZE_UPGRADE);
  Pass(100 * kMillisecond);

  Restart(follower, kRelease01);
  Pass(10 * kSecond);

  EXPECT_TRUE(response_.is_done);
  EXPECT_NE(response_.code, KW_OK);
  ExpectAllAt(1);
  EXPECT_TRUE(script_->Put(follower, "second", "2"));
}

TEST_F(Upgrade, AMemberThatIsTooOldIsRefusedWhenItJoins) {
  Start(kFeatures);
  Pass(kSecond);
  ASSERT_TRUE(script_->AddLearner(0, SimNetwork::UrlOf(3)));
  cluster_->InstallRelease(3, kRelease01);
  ASSERT_TRUE(cluster_->StartAlone(3));
  SimNode& joiner = cluster_->node(3);

  ASSERT_TRUE(cluster_->RunUntil(cluster_->scheduler().now_ns() + 20 * kSecond,
                                 [&] { return !joiner.failure().empty(); }));

  EXPECT_EQ(joiner.failure_reason(), FailureReason::kFormatTooNew);
  EXPECT_NE(joiner.failure().find("supports cluster version 1, but"), std::string::npos) << joiner.failure();
  EXPECT_EQ(joiner.core()->member_id(), 0U);
}

TEST_F(Upgrade, TheVersionSurvivesASnapshotAndARestartAndKeepsAnOldReleaseOut) {
  Start(kFeatures);
  for (int i = 0; i < 5; ++i) {
    ASSERT_TRUE(script_->Put(0, "key", std::to_string(i)));
    Pass(kSecond);
  }
  ASSERT_GT(cluster_->node(FindLeader()).core()->raft()->first_index(), 8U);
  ASSERT_TRUE(script_->AddLearner(0, SimNetwork::UrlOf(3)));
  Restart(3, kFeatures);
  EXPECT_EQ(VersionAt(3), kToday);

  cluster_->KillMachine(3, true);
  cluster_->InstallRelease(3, kRelease01);
  EXPECT_FALSE(cluster_->StartAlone(3));
  EXPECT_EQ(cluster_->node(3).failure_reason(), FailureReason::kFormatTooNew);

  cluster_->KillMachine(3, true);
  cluster_->InstallRelease(3, kFeatures);
  ASSERT_TRUE(cluster_->StartAlone(3));
  EXPECT_EQ(VersionAt(3), kToday);
}

TEST_F(Upgrade, AGatedRequestIsRefusedUntilItsVersionIsFinalized) {
  Start(kFeatures, 0);
  Pass(kSecond);
  RestartAll(NextRelease());

  const Response refused = Ask(FindFollower(), KW_REQ_COMPACT);
  EXPECT_EQ(refused.code, KW_FAILED_PRECONDITION);
  EXPECT_EQ(refused.detail, KW_DETAIL_FEATURE_NOT_ACTIVE + 0U);
  EXPECT_EQ(refused.text, "the feature new-compaction needs cluster version " + std::to_string(kToday + 1) +
                              ", but the cluster is at version " + std::to_string(kToday) +
                              ". Upgrade all members, then run `keywayctl cluster finalize`");
  EXPECT_EQ(cluster_->node(0).core()->mvcc().compact_revision(),
            cluster_->node(1).core()->mvcc().compact_revision());
  EXPECT_LT(cluster_->node(0).core()->mvcc().compact_revision(), 2);

  EXPECT_EQ(Ask(FindLeader(), KW_REQ_FINALIZE_UPGRADE).versions.cluster_version, kToday + 1);
  EXPECT_EQ(Ask(FindFollower(), KW_REQ_COMPACT).code, KW_OK);
}

}  // namespace
}  // namespace keyway::sim
