// SPDX-License-Identifier: Apache-2.0
//
// Read replicas under chosen faults. The draw "read-replicas" puts them under the linearizability check.
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>

#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

class ReadReplicas : public testing::Test {
 protected:
  static constexpr size_t kReplica = 3;

  static Swarm MakeSwarm() {
    Swarm swarm;
    swarm.spares = 3;
    swarm.read_replicas = 2;
    swarm.promote_after_ms = 100;
    return swarm;
  }
  void SetUp() override {
    cluster_.StartAll();
    ASSERT_TRUE(script_.Put(0, "a", "0"));
    Pass(3 * kSecond);
    ASSERT_TRUE(script_.AddLearner(0, SimNetwork::UrlOf(kReplica)));
    ASSERT_TRUE(cluster_.StartAlone(kReplica));
    Pass(3 * kSecond);
  }
  void Pass(uint64_t ns) { cluster_.RunUntil(cluster_.scheduler().now_ns() + ns, nullptr); }
  size_t FindLeader() {
    for (size_t node = 0; node < kReplica; ++node) {
      if (cluster_.IsUp(node) && cluster_.node(node).core()->raft()->role() == raft::Role::kLeader)
        return node;
    }
    ADD_FAILURE() << "no member leads";
    return 0;
  }
  raft::Configuration GetConfiguration() {
    return cluster_.node(FindLeader()).core()->raft()->configuration();
  }
  void Isolate(size_t node, bool is_isolated, size_t except) {
    for (size_t other = 0; other <= kReplica; ++other) {
      if (other == node || other == except) continue;
      cluster_.network().Block(other, node, is_isolated);
      cluster_.network().Block(node, other, is_isolated);
    }
  }

  Cluster cluster_{1, MakeSwarm(), false};
  Script script_{&cluster_};
};

TEST_F(ReadReplicas, ServeWritesAndCurrentReads) {
  ASSERT_TRUE(script_.Put(kReplica, "b", "1"));
  ASSERT_TRUE(script_.Put(0, "c", "2"));
  EXPECT_EQ(script_.ReadAll(kReplica), script_.acknowledged());
}

TEST_F(ReadReplicas, ServeNoStaleReadBesideADeposedLeader) {
  const size_t deposed = FindLeader();
  Isolate(deposed, true, kReplica);
  Isolate(kReplica, true, deposed);
  ASSERT_TRUE(script_.Put((deposed + 1) % 3, "a", "1"));
  EXPECT_FALSE(script_.ReadAll(kReplica).has_value());

  Isolate(deposed, false, kReplica);
  Isolate(kReplica, false, deposed);
  EXPECT_EQ(script_.ReadAll(kReplica), script_.acknowledged());
}

TEST_F(ReadReplicas, AreNotPromotedByALeaderThatWasElectedWhileTheyWereDown) {
  cluster_.node(kReplica).Kill(true);
  cluster_.node(FindLeader()).Kill(true);
  Pass(5 * kSecond);
  ASSERT_TRUE(cluster_.StartAlone(kReplica));
  Pass(5 * kSecond);

  EXPECT_EQ(GetConfiguration().learners.size(), 1U);
  EXPECT_EQ(script_.ReadAll(kReplica), script_.acknowledged());
  EXPECT_EQ(cluster_.failure(), "");
}

TEST_F(ReadReplicas, CountAgainstTheLimitUntilTheOperatorPromotesThem) {
  ASSERT_TRUE(script_.AddLearner(0, SimNetwork::UrlOf(4)));
  EXPECT_FALSE(script_.AddLearner(0, SimNetwork::UrlOf(5)));

  const uint64_t id = cluster_.node(kReplica).core()->member_id();
  ASSERT_TRUE(script_.ChangeMembers(0, KW_REQ_MEMBER_PROMOTE, id));
  EXPECT_TRUE(script_.AddLearner(0, SimNetwork::UrlOf(5)));
  Pass(2 * kSecond);
  EXPECT_FALSE(cluster_.node(0).core()->membership().Find(id)->is_read_replica);
}

}  // namespace
}  // namespace keyway::sim
