// SPDX-License-Identifier: Apache-2.0
//
// A member's index checkpoint after an interrupted snapshot, and after the member has found damage.
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "kernel/replica/store/index_checkpoint_format.h"
#include "kernel/state/store_format.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

class IndexRestart : public testing::Test {
 protected:
  static Swarm MakeSwarm() {
    Swarm swarm;
    swarm.spares = 0;
    swarm.log_entries_kept = 5;
    swarm.log_entries_per_truncation = 1;
    swarm.snapshot_chunk_bytes = 100;
    swarm.index_checkpoint_after = 5;
    return swarm;
  }
  void SetUp() override {
    cluster_.StartAll();
    ASSERT_TRUE(script_.Put(0, "a", "needle"));
    Pass(3 * kSecond);
    while (cluster_.node(leader_).core()->raft()->role() != raft::Role::kLeader) ++leader_;
    follower_ = (leader_ + 1) % 3;
    Write(100);
    ASSERT_TRUE(HasItem(core::kTableIndex, core::kIndexManifestKey));
    GetFollower().Kill(false);
  }
  SimNode& GetFollower() { return cluster_.node(follower_); }
  bool WaitUntil(const std::function<bool()>& condition) {
    return cluster_.RunUntil(cluster_.scheduler().now_ns() + (20 * kSecond), condition);
  }
  void Pass(uint64_t ns) { cluster_.RunUntil(cluster_.scheduler().now_ns() + ns, nullptr); }
  void Write(int count) {
    for (int i = 0; i < count; ++i) ASSERT_TRUE(script_.Put(leader_, "k" + std::to_string(i % 20), "v"));
    Pass(3 * kSecond);
  }
  void DamageFollower() {
    cluster_.AllowDamage(follower_);
    GetFollower().store().VisitValues([](uint32_t table, const std::string&, std::string* value) {
      const size_t at = value->find("needle");
      if (table == core::kTableRevisions && at != std::string::npos) (*value)[at] = 'N';
    });
  }
  bool HasItem(uint32_t wanted_table, std::string_view wanted_key) {
    bool is_found = false;
    GetFollower().store().VisitValues([&](uint32_t table, const std::string& key, std::string*) {
      is_found = is_found || (table == wanted_table && key == wanted_key);
    });
    return is_found;
  }

  Cluster cluster_{1, MakeSwarm(), false};
  Script script_{&cluster_};
  size_t leader_ = 0, follower_ = 0;
};

TEST_F(IndexRestart, ANewCheckpointReplacesTheOneFromBeforeAnInterruptedSnapshot) {
  Write(20);
  Write(1);
  ASSERT_TRUE(cluster_.StartAlone(follower_));
  ASSERT_TRUE(WaitUntil([&] { return HasItem(core::kTableMeta, core::kMetaInstalling); }));
  GetFollower().Kill(false);
  ASSERT_TRUE(cluster_.StartAlone(follower_));
  ASSERT_TRUE(WaitUntil([&] { return !HasItem(core::kTableMeta, core::kMetaInstalling); }));
  Pass(3 * kSecond);
  GetFollower().Kill(false);

  ASSERT_TRUE(cluster_.StartAlone(follower_));

  EXPECT_TRUE(HasItem(core::kTableIndex, core::kIndexManifestKey));
  EXPECT_EQ(GetFollower().checkpoint_damage(), "");
  EXPECT_EQ(script_.ReadAll(follower_), script_.acknowledged());
}

TEST_F(IndexRestart, ADamagedMemberDiscardsItsCheckpointBeforeItExits) {
  DamageFollower();

  ASSERT_TRUE(cluster_.StartAlone(follower_));
  ASSERT_TRUE(WaitUntil([&] { return !cluster_.IsUp(follower_); }));

  EXPECT_NE(GetFollower().failure().find("fences itself"), std::string::npos) << GetFollower().failure();
  EXPECT_FALSE(HasItem(core::kTableIndex, core::kIndexManifestKey));
}

// A member that starts from its checkpoint reports itself as sound until its first scrub has ended.
class StartAfterDamage : public IndexRestart, public testing::WithParamInterface<uint64_t> {};
INSTANTIATE_TEST_SUITE_P(DelayMs, StartAfterDamage, testing::Values(250, 5000));

TEST_P(StartAfterDamage, ADamagedMemberLetsAStartingMemberScrubBeforeItExits) {
  const size_t other = (leader_ + 2) % 3;
  cluster_.node(other).Kill(false);
  DamageFollower();
  ASSERT_TRUE(cluster_.StartAlone(follower_));
  ASSERT_TRUE(WaitUntil([&] { return GetFollower().core()->state()->corrupt != 0; }));
  Pass(GetParam() * kMillisecond);
  ASSERT_TRUE(cluster_.IsUp(follower_));

  ASSERT_TRUE(cluster_.StartAlone(other));
  Pass(450 * kMillisecond);

  EXPECT_TRUE(cluster_.IsUp(follower_));
  EXPECT_TRUE(WaitUntil([&] { return !cluster_.IsUp(follower_); }));
}

}  // namespace
}  // namespace keyway::sim
