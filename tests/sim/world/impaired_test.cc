// SPDX-License-Identifier: Apache-2.0
//
// Disks and links stall while clients behave like etcd's Go client: they use all members in turn, and repeat a request only
// after KW_DETAIL_IMPAIRED. Each write has a key of its own, whose version counts how often it was applied.
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

class RetryWorld {
 public:
  explicit RetryWorld(uint64_t seed = 1) : cluster_(seed, MakeSwarm(), false), script_(&cluster_) {
    cluster_.StartAll();
    EXPECT_TRUE(script_.Put(0, "a", "0"));
    Pass(3 * kSecond);
  }

  void Pass(uint64_t ns) { cluster_.RunUntil(now_ns() + ns, nullptr); }
  // Starts a write every `interval_ns`. With `only`, the client has that single endpoint.
  void Write(uint64_t for_ns, uint64_t interval_ns = 10 * kMillisecond, std::optional<size_t> only = {}) {
    for (uint64_t passed = 0; passed < for_ns; passed += interval_ns) {
      Request put;
      put.kind = Kind::kPut;
      put.txn.then_ops.push_back({KW_OP_PUT, 0, "k" + std::to_string(writes_.size()), "", "v"});
      writes_.push_back({this, std::make_unique<RequestHolder>(std::move(put)), only, now_ns()});
      Send(&writes_.back());
      Pass(interval_ns);
    }
  }
  // Returns the longest latency of the writes that began from `since_ns` on, or UINT64_MAX if one has failed.
  uint64_t FindWorstLatency(uint64_t since_ns) {
    Pass(kSecond);
    uint64_t worst_ns = 0;
    for (const PendingWrite& write : writes_) {
      if (write.begin_ns < since_ns) continue;
      worst_ns = std::max(worst_ns, write.code == KW_OK ? write.end_ns - write.begin_ns : UINT64_MAX);
    }
    return worst_ns;
  }
  // Ends all faults, and compares the store with what the clients were told.
  void ExpectNoLostOrRepeatedWrite() {
    cluster_.network().HealAll();
    for (size_t i = 0; i < 3; ++i) node(i).log_hangs_until_ns = node(i).disks_hang_until_ns = 0;
    Pass(30 * kSecond);
    for (size_t i = 0; i < 3; ++i) EXPECT_EQ(impairment(i), uint64_t{KW_IMPAIRED_NONE}) << "node " << i;
    const std::map<std::string, int64_t> versions = ReadVersions();
    for (size_t i = 0; i < writes_.size(); ++i) {
      const auto found = versions.find("k" + std::to_string(i));
      const int64_t version = found == versions.end() ? 0 : found->second;
      ASSERT_LE(version, writes_[i].is_refused ? 0 : 1) << "write " << i;
      ASSERT_GE(version, writes_[i].code == KW_OK ? 1 : 0) << "write " << i;
    }
    EXPECT_EQ(cluster_.failure(), "");
  }

  void Cut(size_t a, size_t b) {
    cluster_.network().Block(a, b, true);
    cluster_.network().Block(b, a, true);
  }
  size_t FindLeader() {
    size_t best = 0;
    for (size_t i = 0; i < 3; ++i) {
      if (cluster_.IsUp(i) && node(i).core()->raft()->role() == raft::Role::kLeader) best = i;
    }
    return best;
  }
  void set_redirectable(bool is_redirectable) { is_redirectable_ = is_redirectable; }
  Cluster& cluster() { return cluster_; }
  SimNode& node(size_t slot) { return cluster_.node(slot); }
  uint64_t impairment(size_t slot) { return node(slot).core()->state()->impairment; }
  uint64_t now_ns() { return cluster_.scheduler().now_ns(); }
  [[nodiscard]] size_t refusals() const { return refusals_; }

 private:
  struct PendingWrite {
    RetryWorld* world;
    std::unique_ptr<RequestHolder> holder;
    std::optional<size_t> only;
    uint64_t begin_ns;
    uint64_t end_ns = 0;
    int attempts = 0;
    int32_t code = KW_UNKNOWN;
    bool is_refused = false;
  };

  static Swarm MakeSwarm() {
    Swarm swarm;
    swarm.spares = 0;
    swarm.inflight_messages_max = kInflightMessagesMax;
    return swarm;
  }

  void Send(PendingWrite* write) {
    kw_request* const request = write->holder->get();
    if (is_redirectable_) request->flags |= KW_REQ_REDIRECTABLE;
    request->ctx = write;
    request->done = [](kw_request* self, int32_t code, const kw_error* error, kw_reply* reply) {
      if (reply != nullptr) reply->release(reply);
      auto* const own = static_cast<PendingWrite*>(self->ctx);
      own->world->Finish(own, code, error != nullptr && error->detail == KW_DETAIL_IMPAIRED);
    };
    write->is_refused = false;
    cluster_.Submit(write->only.value_or(next_node_++ % 3), request);
  }

  // The Go client makes 100 attempts, and pauses after trying a majority of its endpoints.
  void Finish(PendingWrite* write, int32_t code, bool is_refused) {
    write->code = code;
    write->end_ns = now_ns();
    write->is_refused = is_refused;
    refusals_ += is_refused ? 1 : 0;
    if (!is_refused || ++write->attempts == 100) return;
    const bool pauses = write->only.has_value() || write->attempts % 2 == 0;
    cluster_.scheduler().After(pauses ? 25 * kMillisecond : 1, [this, write] { Send(write); });
  }

  std::map<std::string, int64_t> ReadVersions() {
    Request request;
    request.kind = Kind::kRange;
    request.txn.then_ops.push_back({KW_OP_RANGE, 0, "k", "l"});
    RequestHolder holder(std::move(request));
    std::optional<Response> response;
    holder.get()->ctx = &response;
    holder.get()->done = [](kw_request* self, int32_t, const kw_error*, kw_reply* reply) {
      *static_cast<std::optional<Response>*>(self->ctx) = reply == nullptr ? Response() : ToResponse(*reply);
      if (reply != nullptr) reply->release(reply);
    };
    cluster_.Submit(FindLeader(), holder.get());
    std::map<std::string, int64_t> versions;
    if (!cluster_.RunUntil(UINT64_MAX, [&] { return response.has_value(); })) return versions;
    for (const OpResult& result : response->results) {
      for (const KeyValue& pair : result.pairs) versions[pair.key] = pair.version;
    }
    return versions;
  }

  std::deque<PendingWrite> writes_;  // They outlive the cluster.
  Cluster cluster_;
  Script script_;
  size_t next_node_ = 0, refusals_ = 0;
  bool is_redirectable_ = true;
};

void ExpectClientsToAvoid(bool is_of_leader, uint64_t reason,
                          const std::function<void(RetryWorld*, size_t victim)>& cause_fault) {
  RetryWorld world;
  const size_t victim = (world.FindLeader() + (is_of_leader ? 0 : 1)) % 3;
  world.Write(kSecond);
  const uint64_t fault_ns = world.now_ns();
  cause_fault(&world, victim);
  world.Write(6 * kSecond);
  EXPECT_EQ(world.impairment(victim), reason);
  EXPECT_EQ(world.impairment((victim + 1) % 3) + world.impairment((victim + 2) % 3), 0U);
  EXPECT_LT(world.FindWorstLatency(fault_ns + 2 * kSecond), 50 * kMillisecond);
  world.ExpectNoLostOrRepeatedWrite();
}

TEST(Impaired, NoWriteFailsFromTwoSecondsAfterADiskHangs) {
  for (const bool is_of_leader : {true, false}) {
    ExpectClientsToAvoid(is_of_leader, KW_IMPAIRED_LOG_STALLED, [](RetryWorld* world, size_t victim) {
      world->node(victim).disks_hang_until_ns = world->now_ns() + 10 * kSecond;
    });
  }
}

TEST(Impaired, NoWriteFailsFromTwoSecondsAfterAMemberIsIsolated) {
  for (const bool is_of_leader : {true, false}) {
    ExpectClientsToAvoid(is_of_leader, KW_IMPAIRED_CUT_OFF, [](RetryWorld* world, size_t victim) {
      world->Cut(victim, (victim + 1) % 3);
      world->Cut(victim, (victim + 2) % 3);
    });
  }
}

TEST(Impaired, NoWriteFailsFromTwoSecondsAfterALinkToTheLeaderBreaks) {
  ExpectClientsToAvoid(false, KW_IMPAIRED_CUT_OFF,
                       [](RetryWorld* world, size_t victim) { world->Cut(victim, world->FindLeader()); });
}

TEST(Impaired, AnIsolatedLeaderCountsAsLeaderlessSinceItsLastContact) {
  RetryWorld world;
  const size_t leader = world.FindLeader();
  const uint64_t cut_ns = world.node(leader).NowNs();
  for (const size_t other : {(leader + 1) % 3, (leader + 2) % 3}) world.Cut(leader, other);
  world.Pass(3 * kSecond);
  const uint64_t lost_ns = world.node(leader).core()->state()->leader_lost_ns;
  EXPECT_GE(lost_ns, cut_ns);
  EXPECT_LT(lost_ns, cut_ns + 500 * kMillisecond);
}

TEST(Impaired, AMemberWithoutALeaderRedirectsOnlyTheRenewalOfAShortLease) {
  std::deque<Unwaited> calls;
  RetryWorld world;
  const size_t leader = world.FindLeader(), victim = (leader + 1) % 3;
  const auto submit = [&](Kind kind, int64_t ttl_s) -> const Unwaited& {
    Unwaited& call = calls.emplace_back(Request{.kind = kind, .lease = ttl_s, .ttl_s = ttl_s});
    call.holder.get()->flags |= KW_REQ_REDIRECTABLE;
    world.cluster().Submit(victim, call.holder.get());
    world.Pass(200 * kMillisecond);
    return call;
  };
  for (const int64_t ttl_s : {14, 15}) ASSERT_TRUE(submit(Kind::kLeaseGrant, ttl_s).is_done);
  for (const size_t other : {leader, (leader + 2) % 3}) world.Cut(victim, other);
  world.Pass(2 * kSecond);

  EXPECT_EQ(submit(Kind::kLeaseKeepAlive, 14).code, KW_UNAVAILABLE);
  const Unwaited& waiting = submit(Kind::kLeaseKeepAlive, 15);
  EXPECT_FALSE(waiting.is_done);
  world.cluster().network().HealAll();
  world.Pass(3 * kSecond);
  EXPECT_TRUE(waiting.is_done && waiting.code == KW_OK);
}

TEST(Impaired, AMemberIsNotCutOffByPeersThatExitSlowly) {
  RetryWorld world;
  const size_t last = world.FindLeader();
  const std::array others = {(last + 1) % 3, (last + 2) % 3};
  for (const size_t slot : others) world.node(slot).Pause(world.now_ns() + kSecond);
  world.Pass(900 * kMillisecond);
  for (const size_t slot : others) world.cluster().KillMachine(slot, /*power_loss=*/false);
  world.Pass(5 * kSecond);
  EXPECT_EQ(world.impairment(last), uint64_t{KW_IMPAIRED_NO_LEADER});
}

TEST(Impaired, AShortStallOfAFollowerIsInvisibleAtAHighRate) {
  RetryWorld world;
  const size_t follower = (world.FindLeader() + 1) % 3;
  world.node(follower).log_hangs_until_ns = world.now_ns() + 900 * kMillisecond;
  world.Write(1200 * kMillisecond, kMillisecond);
  EXPECT_LT(world.FindWorstLatency(0), 20 * kMillisecond);
  EXPECT_EQ(world.refusals(), 0U);
}

TEST(Impaired, NoMemberIsImpairedIfAllDisksAreSlow) {
  RetryWorld world;
  for (size_t i = 0; i < 3; ++i) {
    world.node(i).timing.flush_min_ns = 1200 * kMillisecond;
    world.node(i).timing.flush_max_ns = 1500 * kMillisecond;
  }
  const uint64_t terms = world.cluster().raft_checker().terms();
  world.Write(60 * kSecond, 100 * kMillisecond);
  EXPECT_EQ(world.refusals(), 0U);
  EXPECT_EQ(world.cluster().raft_checker().terms(), terms);
}

TEST(Impaired, OtherClientsWaitThroughEachShortFault) {
  RetryWorld world;
  world.set_redirectable(false);
  const size_t endpoint = (world.FindLeader() + 1) % 3;
  const std::array others = {(endpoint + 1) % 3, (endpoint + 2) % 3};
  world.node(endpoint).disks_hang_until_ns = world.now_ns() + 5 * kSecond;
  world.Write(6 * kSecond, 200 * kMillisecond, endpoint);

  for (const size_t other : others) world.Cut(endpoint, other);
  world.Write(4 * kSecond, 200 * kMillisecond, endpoint);
  EXPECT_EQ(world.impairment(endpoint), uint64_t{KW_IMPAIRED_CUT_OFF});
  world.cluster().network().HealAll();
  world.Pass(3 * kSecond);

  for (const size_t other : others) {
    world.cluster().KillMachine(other, false);
    world.cluster().PlanRestart(other, 3 * kSecond);
  }
  world.Write(7 * kSecond, 200 * kMillisecond, endpoint);
  EXPECT_LT(world.FindWorstLatency(0), 7 * kSecond);
  EXPECT_EQ(world.refusals(), 0U);
  world.ExpectNoLostOrRepeatedWrite();
}

TEST(Impaired, RepeatedShortStallsRefuseNoWrite) {
  RetryWorld world;
  const size_t endpoint = (world.FindLeader() + 1) % 3;
  for (int stall = 0; stall < 5; ++stall) {
    world.node(endpoint).log_hangs_until_ns = world.now_ns() + 2 * kSecond;
    world.Write(5 * kSecond, 50 * kMillisecond, endpoint);
  }
  EXPECT_EQ(world.refusals(), 0U);
  EXPECT_LT(world.FindWorstLatency(0), 50 * kMillisecond);
}

TEST(Impaired, AStarvedLeaderTransfersTheLeadership) {
  RetryWorld world;
  const size_t starved = world.FindLeader();
  for (int period = 0; period < 15'000 / 180; ++period) {
    world.node(starved).Pause(world.now_ns() + 150 * kMillisecond);
    world.Write(180 * kMillisecond, 30 * kMillisecond);
  }
  EXPECT_NE(world.FindLeader(), starved);
  world.ExpectNoLostOrRepeatedWrite();
}

TEST(Impaired, RandomStallsLoseAndRepeatNoWrite) {
  for (uint64_t seed = 1; seed <= 10; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    RetryWorld world(seed);
    Random random(seed);
    for (int round = 0; round < 15; ++round) {
      const size_t victim = random.Between(0, 2);
      const uint64_t fault = random.Between(0, 3), for_ns = random.Between(200, 4000) * kMillisecond;
      if (fault == 0) world.node(victim).disks_hang_until_ns = world.now_ns() + for_ns;
      if (fault == 1) world.cluster().network().Block(victim, (victim + 1) % 3, true);
      if (fault >= 2) world.Cut(victim, (victim + 1) % 3);
      if (fault == 3) world.Cut(victim, (victim + 2) % 3);
      world.Write(for_ns, 20 * kMillisecond);
      if (random.Coin()) world.cluster().network().HealAll();
    }
    world.ExpectNoLostOrRepeatedWrite();
    EXPECT_GT(world.refusals(), 0U);
  }
}

}  // namespace
}  // namespace keyway::sim
