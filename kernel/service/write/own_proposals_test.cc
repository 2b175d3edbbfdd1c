// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/write/own_proposals.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

class OwnProposalsTest : public testing::Test {
 protected:
  static constexpr size_t kLeases = 12'000, kWindowLeases = 1024;

  OwnProposalsTest() { member_.Lead(); }

  void Grant(size_t count, int64_t ttl_s) {
    for (uint64_t number = 1; number <= count; ++number) {
      const auto id = static_cast<int64_t>((number * 0x9E3779B97F4A7C15) >> 1U);
      ASSERT_TRUE(member_.state.ApplyGrant(id, ttl_s, static_cast<int64_t>(member_.self.now_ms())).ok());
    }
  }
  // Runs a tick and the turns that follow it. Returns the number of leases that have ended.
  size_t RunTick() {
    const size_t before = count();
    own().ExpireLeases();
    for (size_t last = 0; std::exchange(last, member_.raft->last_index()) != member_.raft->last_index();) {
      member_.Run();
      own().ExpireMoreLeases();
    }
    return before - count();
  }
  void ReportFromFollower(uint64_t applied_index) {
    member_.service.availability.OnRaftMessage(
        {.kind = raft::MessageKind::kAppendResponse, .from = 2, .commit = applied_index + 1});
  }
  OwnProposals& own() { return member_.service.own_proposals; }
  [[nodiscard]] size_t count() const { return member_.state.leases->count(); }

  ServingMember member_;
};

TEST_F(OwnProposalsTest, AWriteWaitsForOneWindowOfExpiries) {
  Grant(kLeases, 5);
  for (int tick = 0; tick < 20; ++tick) {
    member_.Pass(6000);
    own().ExpireLeases();
    own().ExpireMoreLeases();
  }
  AskedPut put("k");
  member_.service.Submit(put.get());
  member_.Run();

  EXPECT_TRUE(put.is_ok());
  EXPECT_EQ(count(), kLeases - kWindowLeases);
  EXPECT_EQ(RunTick(), 10'000U);
  RunTick();
  EXPECT_EQ(count(), 0U);
}

TEST_F(OwnProposalsTest, TheKeysOfALeaseCountTowardsTheWindow) {
  constexpr int64_t kLargeLeases = 100, kKeys = 60;
  for (int64_t id = 1; id <= kLargeLeases; ++id) {
    ASSERT_TRUE(member_.state.ApplyGrant(id, 5, static_cast<int64_t>(member_.self.now_ms())).ok());
    for (int64_t number = 0; number < kKeys; ++number) {
      const std::string key = std::to_string((id * kKeys) + number);
      AskedPut put(key);
      put.op.lease = id;
      member_.service.Submit(put.get());
      member_.Run();
    }
  }
  member_.Pass(6000);

  own().ExpireLeases();
  member_.Run();

  EXPECT_EQ(count(), 100U - 64U);
}

TEST_F(OwnProposalsTest, AFollowerThatIsBehindSlowsExpiryButDoesNotStopIt) {
  Grant(kLeases, 5);
  member_.Pass(6000);
  ReportFromFollower(member_.raft->applied_index());

  EXPECT_EQ(RunTick(), 4 * kWindowLeases);
  EXPECT_EQ(RunTick(), 2 * member_.self.config.tick_ms);
  ReportFromFollower(member_.raft->applied_index());
  EXPECT_EQ(RunTick(), 4 * kWindowLeases);
  member_.self.ticks += member_.self.config.election_ticks + 1;  // The follower is silent.
  RunTick();
  EXPECT_EQ(count(), 0U);
}

TEST(OwnProposals, AMemberReportsItsAppliedIndexUnlessItsStoreIsBehind) {
  CoreConfig config;
  config.memory.unstored_bytes_max = 1U << 20U;
  ServingMember member({1}, 1, config);
  member.Lead();
  raft::Message response = {.kind = raft::MessageKind::kAppendResponse};
  member.service.availability.AddHealth(&response);
  EXPECT_EQ(response.commit, member.raft->applied_index() + 1);

  const std::string value(600'000, 'v');
  AskedPut put("k", value);
  member.service.Submit(put.get());
  member.Run();
  member.service.availability.AddHealth(&response);
  EXPECT_EQ(response.commit, 1U);
  EXPECT_EQ(member.service.availability.FindSlowestAppliedIndex(), 0U);
}

TEST_F(OwnProposalsTest, CheckpointsWaitForApply) {
  Grant(kLeases, 4000);
  member_.Pass(2'500'000);
  for (int tick = 0; tick < 20; ++tick) own().CheckpointLeases();
  member_.Run();
  EXPECT_EQ(member_.state.leases->ListCheckpointed().size(), kWindowLeases);

  for (int tick = 0; tick < 20; ++tick) {
    own().CheckpointLeases();
    member_.Run();
  }
  EXPECT_EQ(member_.state.leases->ListCheckpointed().size(), kLeases);
}

}  // namespace
}  // namespace keyway::core
