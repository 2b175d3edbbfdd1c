// SPDX-License-Identifier: Apache-2.0
//
// The latency of requests between distant members, in simulated time.
#include <gtest/gtest.h>

#include <deque>
#include <span>
#include <utility>

#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

class RoundTrips : public testing::Test {
 protected:
  static constexpr uint64_t kRoundTripNs = 30 * kMillisecond;
  static constexpr int64_t kLease = 7;

  struct Call {
    explicit Call(Request request) : holder(std::move(request)) {}
    RequestHolder holder;
    const Cluster* cluster = nullptr;
    int64_t begin_ns = 0, end_ns = 0, ttl_s = 0;
  };

  static Swarm MakeSwarm() {
    Swarm swarm;
    swarm.spares = 0;
    swarm.links.delay_min_ns = swarm.links.delay_max_ns = kRoundTripNs / 2;
    return swarm;
  }
  static Request Put() { return {.kind = Kind::kPut, .txn = {.then_ops = {{KW_OP_PUT, 0, "key"}}}}; }
  static Request Get() { return {.kind = Kind::kRange, .txn = {.then_ops = {{KW_OP_RANGE, 0, "key"}}}}; }
  static Request OfLease(Kind kind) { return {.kind = kind, .lease = kLease, .ttl_s = 600}; }

  void Start() {
    cluster.StartAll();
    ASSERT_TRUE(script.Put(0, "key", "0"));
    for (size_t node = 0; node < 3; ++node) SetFsync(node, kMillisecond / 2);
    Pass(5 * kSecond);
    while (cluster.node(leader).core()->raft()->role() != raft::Role::kLeader) ++leader;
  }
  void TearDown() override { EXPECT_EQ(cluster.failure(), ""); }
  void Pass(uint64_t ns) { cluster.RunUntil(cluster.now_ns() + ns, nullptr); }
  size_t Follower(size_t number) const { return (leader + number) % 3; }
  void SetFsync(size_t node, uint64_t ns) {
    cluster.node(node).timing.flush_min_ns = cluster.node(node).timing.flush_max_ns = ns;
  }

  const Call& Submit(size_t node, Request request) {
    Call& call = calls.emplace_back(std::move(request));
    call.cluster = &cluster;
    call.begin_ns = cluster.now_ns();
    call.holder.get()->ctx = &call;
    call.holder.get()->done = [](kw_request* self, int32_t code, const kw_error*, kw_reply* reply) {
      if (code != KW_OK) return;
      Call& done = *static_cast<Call*>(self->ctx);
      done.end_ns = done.cluster->now_ns();
      if (reply->lease != nullptr) done.ttl_s = reply->lease->ttl_s;
      reply->release(reply);
    };
    cluster.Submit(node, call.holder.get());
    return call;
  }
  const Call& Await(const Call& call) {
    EXPECT_TRUE(cluster.RunUntil(cluster.now_ns() + 5 * kSecond, [&] { return call.end_ns != 0; }));
    return call;
  }

  // Returns the mean number of round trips of `request` at `node`, while all members receive puts.
  double Measure(size_t node, const Request& request) {
    constexpr size_t kCount = 200;
    std::vector<const Call*> measured;
    for (size_t i = 0; i < kCount; ++i) {
      Submit(i % 3, Put());
      Pass(700 * kMicrosecond);
      measured.push_back(&Submit(node, request));
      Pass(kMillisecond);
    }
    int64_t total_ns = 0;
    for (const Call* call : measured) total_ns += Await(*call).end_ns - call->begin_ns;
    return static_cast<double>(total_ns) / kCount / kRoundTripNs;
  }

  std::deque<Call> calls;  // They outlive the cluster.
  Cluster cluster{1, MakeSwarm(), false};
  Script script{&cluster};
  size_t leader = 0;
};

TEST_F(RoundTrips, EveryMemberNeedsOne) {
  Start();
  Await(Submit(leader, OfLease(Kind::kLeaseGrant)));
  for (size_t node = 0; node < 3; ++node) {
    EXPECT_LT(Measure(node, Put()), 1.15) << node;
    EXPECT_LT(Measure(node, Get()), 1.15) << node;
    EXPECT_LT(Measure(node, OfLease(Kind::kLeaseKeepAlive)), 1.15) << node;
  }
}

TEST_F(RoundTrips, OneSlowDiskCostsAtMostASecondOne) {
  Start();
  SetFsync(Follower(1), 100 * kMillisecond);
  for (size_t node = 0; node < 3; ++node) {
    const double limit = node == Follower(1) ? 2.15 : 1.15;
    EXPECT_LT(Measure(node, Put()), limit) << node;
    EXPECT_LT(Measure(node, Get()), limit) << node;
  }
}

TEST_F(RoundTrips, BothFollowersApplyAWriteTogether) {
  Start();
  Await(Submit(Follower(1), Put()));
  Pass(kMillisecond);
  EXPECT_EQ(cluster.node(Follower(2)).core()->raft()->applied_index(),
            cluster.node(Follower(1)).core()->raft()->applied_index());
}

TEST_F(RoundTrips, ALaterPutDoesNotAnnounceAnotherKindOfCommand) {
  Start();
  const Call& compaction = Submit(Follower(1), {.kind = Kind::kCompact, .revision = 2});
  Pass(kMillisecond);
  Submit(Follower(1), Put());
  EXPECT_GE(Await(compaction).end_ns - compaction.begin_ns, static_cast<int64_t>(2 * kRoundTripNs));
}

// The follower that renews is close to the leader, but its disk is too slow to commit the other follower's write.
TEST_F(RoundTrips, ARenewalSeesTheGrantAndTheRevocationThatAFollowerAcknowledged) {
  Start();
  SetFsync(Follower(2), 200 * kMillisecond);
  cluster.network().SetSlow(Follower(1), leader, 80 * kMillisecond);
  for (const size_t node : {Follower(2), leader}) {
    for (const Kind kind : {Kind::kLeaseGrant, Kind::kLeaseRevoke}) {
      Await(Submit(Follower(1), OfLease(kind)));
      ASSERT_LT(cluster.node(leader).core()->raft()->commit_index(),
                cluster.node(Follower(1)).core()->raft()->commit_index());
      EXPECT_EQ(Await(Submit(node, OfLease(Kind::kLeaseKeepAlive))).ttl_s,
                kind == Kind::kLeaseGrant ? 600 : 0);
    }
  }
}

}  // namespace
}  // namespace keyway::sim
