// SPDX-License-Identifier: Apache-2.0
//
// Faults between an announcement and its commit. The ReadChecker runs in every test.
#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <tuple>
#include <utility>

#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

// Three members, 30 ms apart. Clients write through `writer`.
class ShortcutFaults : public testing::Test {
 protected:
  static constexpr int64_t kRenewedLease = 7;

  static Swarm MakeSwarm() {
    Swarm swarm;
    swarm.spares = 2;
    swarm.read_replicas = 2;
    swarm.links.delay_min_ns = swarm.links.delay_max_ns = 15 * kMillisecond;
    return swarm;
  }
  static Request MakePut() { return {.kind = Kind::kPut, .txn = {.then_ops = {{KW_OP_PUT, 0, "key"}}}}; }
  static Request MakeRead() { return {.kind = Kind::kRange, .txn = {.then_ops = {{KW_OP_RANGE, 0, "key"}}}}; }
  static Request MakeRenewal() { return {.kind = Kind::kLeaseKeepAlive, .lease = kRenewedLease}; }

  void SetUp() override {
    cluster.StartAll();
    ASSERT_TRUE(script.Put(0, "first", "0"));
    Pass(5 * kSecond);
    while (GetRaft(leader).role() != raft::Role::kLeader) ++leader;
    writer = (leader + 1) % 3;
    other = (leader + 2) % 3;
  }
  const raft::Raft& GetRaft(size_t node) { return *cluster.node(node).core()->raft(); }
  void Pass(uint64_t ns) { cluster.RunUntil(cluster.now_ns() + ns, nullptr); }

  const Unwaited& Submit(size_t node, Request request) {
    Unwaited& call = calls.emplace_back(std::move(request));
    cluster.Submit(node, call.holder.get());
    return call;
  }
  bool Succeeds(const Unwaited& call, uint64_t limit_ns = kSecond) {
    return cluster.RunUntil(cluster.now_ns() + limit_ns, [&] { return call.is_done; }) && call.code == KW_OK;
  }
  void GrantLease() {
    ASSERT_TRUE(Succeeds(Submit(leader, {.kind = Kind::kLeaseGrant, .lease = kRenewedLease, .ttl_s = 5})));
  }
  // Returns when the leader has the request on disk, and no follower has received it.
  const Unwaited& SubmitUntilDurable(Request request) {
    const uint64_t before = GetRaft(leader).last_index();
    const Unwaited& call = Submit(writer, std::move(request));
    EXPECT_TRUE(cluster.RunUntil(cluster.now_ns() + kSecond,
                                 [&] { return GetRaft(leader).durable_index() > before; }));
    Pass(kMillisecond);
    return call;
  }
  bool HasUncommittedAnnouncement() { return GetRaft(leader).ShownIndex() > GetRaft(leader).commit_index(); }
  void KeepWriting(uint64_t for_ns) {
    constexpr uint64_t kPeriodNs = 5 * kMillisecond;
    for (uint64_t at_ns = 0; at_ns < for_ns; at_ns += kPeriodNs) {
      cluster.CallAt(cluster.now_ns() + static_cast<int64_t>(at_ns), [this] { Submit(writer, MakePut()); });
    }
  }
  // Repeats the requests for longer than the lease's TTL and the timeout of a request.
  void ExpectService(bool has_reads) {
    for (int second = 0; second < 15; ++second) {
      const Unwaited& read = Submit(leader, MakeRead());
      ASSERT_TRUE(Succeeds(Submit(leader, MakeRenewal()))) << second << cluster.failure();
      ASSERT_EQ(Succeeds(read), has_reads) << second << cluster.failure();
      Pass(kSecond);
    }
    EXPECT_GT(cluster.node(leader).core()->leases().Remaining(kRenewedLease, 0), 0);
    EXPECT_EQ(cluster.failure(), "");
  }

  std::deque<Unwaited> calls;  // They outlive the cluster.
  Cluster cluster{1, MakeSwarm(), false};
  Script script{&cluster};
  size_t leader = 0, writer = 0, other = 0;
};

enum class Lag : uint8_t { kCatchUp, kHungLog };
enum class Outage : uint8_t { kCrash, kFreeze, kCut };

class ShortcutDoubleFault : public ShortcutFaults,
                            public testing::WithParamInterface<std::tuple<Lag, Outage>> {};

TEST_P(ShortcutDoubleFault, TheLeaderKeepsServingReadsAndRenewals) {
  const auto [lag, outage] = GetParam();
  if (lag == Lag::kCatchUp) {
    cluster.KillMachine(other, false);
    for (int i = 0; i < 40; ++i) ASSERT_TRUE(script.Put(leader, "large", std::string(100'000, 'v')));
    cluster.network().faults.bytes_per_s = 100'000;
    ASSERT_TRUE(cluster.StartAlone(other));
  } else {
    cluster.node(other).log_hangs_until_ns = cluster.now_ns() + 60 * kSecond;
  }
  GrantLease();
  KeepWriting(2 * kSecond);
  Pass(2 * kSecond);
  SubmitUntilDurable(MakePut());
  if (outage == Outage::kCrash) cluster.KillMachine(writer, false);
  if (outage == Outage::kFreeze) cluster.node(writer).Pause(cluster.now_ns() + 60 * kSecond);
  if (outage == Outage::kCut) cluster.network().Block(writer, leader, true);

  ExpectService(/*has_reads=*/true);
  EXPECT_LT(GetRaft(leader).commit_index(), GetRaft(leader).last_index());
}

INSTANTIATE_TEST_SUITE_P(, ShortcutDoubleFault,
                         testing::Combine(testing::Values(Lag::kCatchUp, Lag::kHungLog),
                                          testing::Values(Outage::kCrash, Outage::kFreeze, Outage::kCut)));

TEST_F(ShortcutFaults, EveryMemberServesReadsWhileBothFollowersLogsHang) {
  GrantLease();
  for (const size_t node : {writer, other})
    cluster.node(node).log_hangs_until_ns = cluster.now_ns() + 60 * kSecond;
  const Unwaited& put = SubmitUntilDurable(MakePut());
  ASSERT_TRUE(HasUncommittedAnnouncement());

  for (const size_t node : {writer, other})
    EXPECT_TRUE(Succeeds(Submit(node, MakeRead()), 2 * kSecond)) << node;
  EXPECT_FALSE(put.is_done);
  ExpectService(/*has_reads=*/true);
}

// The leader cannot know whether the crashed follower has acknowledged the grant, so a read would be unsafe.
TEST_F(ShortcutFaults, RenewalsContinueWhileReadsMustWaitForAnAnnouncedEntry) {
  GrantLease();
  cluster.node(other).log_hangs_until_ns = cluster.now_ns() + 40 * kSecond;
  SubmitUntilDurable({.kind = Kind::kLeaseGrant, .lease = kRenewedLease + 1, .ttl_s = 5});
  ASSERT_TRUE(HasUncommittedAnnouncement());
  cluster.KillMachine(writer, false);

  ExpectService(/*has_reads=*/false);
  Pass(15 * kSecond);
  EXPECT_TRUE(Succeeds(Submit(leader, MakeRead())));
}

// The checker does not know of this slow disk, so it must blame the leader.
TEST_F(ShortcutFaults, TheCheckerNoticesAReadThatWaits) {
  cluster.node(other).timing.flush_min_ns = cluster.node(other).timing.flush_max_ns = 60 * kSecond;
  SubmitUntilDurable(MakePut());
  cluster.KillMachine(writer, false);
  EXPECT_FALSE(Succeeds(Submit(leader, MakeRead()), 6 * kSecond));
  EXPECT_NE(cluster.failure().find("leads a responsive quorum, but a read"), std::string::npos)
      << cluster.failure();
}

TEST_F(ShortcutFaults, ALeaderThatLostAnAnnouncedEntryIsRefused) {
  const SimNode::Copy copy = cluster.node(leader).CopyData();
  const Unwaited& put = SubmitUntilDurable(MakePut());
  cluster.node(leader).Kill(false);
  ASSERT_TRUE(Succeeds(put));

  cluster.node(leader).PutBack(copy);
  ASSERT_TRUE(cluster.StartAlone(leader));
  Pass(5 * kSecond);
  EXPECT_NE(cluster.failure().find("its data directory is an older copy"), std::string::npos)
      << cluster.failure();
}

TEST_F(ShortcutFaults, ALeaderThatLostAnEntryAfterItsCommitNoticeIsRefused) {
  cluster.KillMachine(other, false);
  Pass(2 * kSecond);
  const SimNode::Copy copy = cluster.node(leader).CopyData();
  ASSERT_TRUE(Succeeds(Submit(writer, MakePut())));
  cluster.node(leader).Kill(false);

  cluster.node(leader).PutBack(copy);
  ASSERT_TRUE(cluster.StartAlone(leader));
  Pass(5 * kSecond);
  EXPECT_NE(cluster.failure().find("its data directory is an older copy"), std::string::npos)
      << cluster.failure();
}

TEST_F(ShortcutFaults, TheLeaderJudgesAMemberChangeByEveryAcknowledgedOne) {
  ASSERT_TRUE(script.AddLearner(leader, SimNetwork::UrlOf(3)));
  uint64_t learner = 0;
  for (const auto& [id, member] : cluster.node(leader).core()->membership().members()) {
    if (member.is_learner) learner = id;
  }
  KeepWriting(20 * kSecond);
  Pass(6 * kSecond);

  ASSERT_TRUE(script.ChangeMembers(writer, KW_REQ_MEMBER_UPDATE, learner, SimNetwork::UrlOf(4)));
  EXPECT_TRUE(script.AddLearner(leader, SimNetwork::UrlOf(3)));

  // The announcements of other writes must not postpone a refusal.
  const int64_t begin_ns = cluster.now_ns();
  EXPECT_FALSE(script.ChangeMembers(leader, KW_REQ_MEMBER_UPDATE, learner, SimNetwork::UrlOf(3)));
  EXPECT_LT(cluster.now_ns() - begin_ns, static_cast<int64_t>(kSecond));
  EXPECT_EQ(cluster.failure(), "");
}

}  // namespace
}  // namespace keyway::sim
