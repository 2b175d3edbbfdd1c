// SPDX-License-Identifier: Apache-2.0
//
// Cluster settings, step by step. SettingsChecker runs after every turn of these tests.
#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "tests/sim/world/cluster_internal.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

class Settings : public ::testing::Test {
 protected:
  // Starts three voters. A fourth machine is spare.
  void Start() {
    Swarm swarm;
    swarm.spares = 1;
    swarm.finalize_after_ms = 0;
    swarm.log_entries_kept = 0;
    swarm.log_entries_per_truncation = 1;
    swarm.snapshot_chunk_bytes = 100;
    swarm.setting_ns = kSecond;  // This enables the checker.
    cluster_ = std::make_unique<Cluster>(1, swarm, false);
    script_ = std::make_unique<Script>(cluster_.get());
    cluster_->StartAll();
    ASSERT_TRUE(script_->Put(0, "first", "1"));
    Pass(kSecond);
  }
  void TearDown() override {
    EXPECT_EQ(cluster_->failure(), "");
    cluster_.reset();
  }

  void Pass(uint64_t ns) { cluster_->RunUntil(cluster_->scheduler().now_ns() + ns, nullptr); }
  void Restart(size_t slot) {
    cluster_->KillMachine(slot, true);
    ASSERT_TRUE(cluster_->StartAlone(slot)) << cluster_->node(slot).failure();
    Pass(4 * kSecond);
  }
  size_t FindFollower() { return Leads(cluster_->node(0)) ? 1 : 0; }
  uint64_t QuotaAt(size_t slot) { return cluster_->node(slot).core()->live_options().quota_bytes; }
  keyway::Outcome Change(size_t slot, const char* name, std::optional<std::string> value) {
    SettingChange& change = changes_.emplace_back(name, std::move(value));
    cluster_->Submit(slot, &change.request.req);
    cluster_->RunUntil(cluster_->scheduler().now_ns() + 20 * kSecond,
                       [&] { return change.outcome.has_value(); });
    return change.outcome.value_or(Failure(KW_DETAIL_TIMEOUT));
  }

  std::deque<SettingChange> changes_;
  std::unique_ptr<Script> script_;
  std::unique_ptr<Cluster> cluster_;
};

TEST_F(Settings, SurviveACrashOfAllMembersAndAResetRestoresTheFilesValue) {
  Start();
  const uint64_t file_quota = QuotaAt(2);
  EXPECT_EQ(Change(FindFollower(), kQuotaSetting, "many"), Failure(KW_DETAIL_BAD_SETTING));
  EXPECT_EQ(Change(0, "", "1"), Failure(KW_DETAIL_BAD_SETTING));
  ASSERT_TRUE(Change(FindFollower(), kQuotaSetting, "5000000").ok());
  for (size_t slot = 0; slot < 3; ++slot) cluster_->KillMachine(slot, true);
  for (size_t slot = 0; slot < 3; ++slot) Restart(slot);
  for (size_t slot = 0; slot < 3; ++slot) EXPECT_EQ(QuotaAt(slot), 5'000'000U);
  ASSERT_TRUE(Change(2, kQuotaSetting, std::nullopt).ok());
  EXPECT_EQ(QuotaAt(2), file_quota);
}

TEST_F(Settings, TinyLimitsDoNotBlockTheirOwnReset) {
  Start();
  const size_t follower = FindFollower();
  ASSERT_TRUE(Change(follower, kQuotaSetting, "1").ok());
  EXPECT_FALSE(script_->Put(follower, "key", "value"));
  ASSERT_EQ(cluster_->node(follower).core()->state()->no_space, 1U);
  ASSERT_TRUE(Change(follower, kRequestBytesSetting, "1").ok());
  EXPECT_FALSE(script_->Remove(follower, "first"));

  EXPECT_TRUE(Change(follower, kQuotaSetting, "5000000").ok());
  EXPECT_TRUE(Change(follower, kRequestBytesSetting, std::nullopt).ok());
  EXPECT_TRUE(script_->Remove(follower, "first"));
}

TEST_F(Settings, AMemberWithASmallQuotaInItsFileJoinsWithoutAnAlarm) {
  Start();
  ASSERT_TRUE(Change(0, kQuotaSetting, "5000000").ok());
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(script_->Put(0, std::to_string(i), std::string(1000, 'v')));
  Pass(3 * kSecond);
  ASSERT_GT(cluster_->node(0).core()->raft()->first_index(), 10U);
  ASSERT_TRUE(script_->AddLearner(0, SimNetwork::UrlOf(3)));
  cluster_->node(3).settings_host().file.quota_bytes = 100;
  cluster_->node(3).slow_factor = 100;  // The snapshot then takes several ticks.
  Restart(3);
  Pass(20 * kSecond);
  EXPECT_EQ(QuotaAt(3), 5'000'000U);
  EXPECT_TRUE(script_->Put(0, "key", "value"));
}

}  // namespace
}  // namespace keyway::sim
