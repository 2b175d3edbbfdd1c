// SPDX-License-Identifier: Apache-2.0
//
// Peer connections break again and again under writes, with the default timers and no pause between the cuts.
#include <gtest/gtest.h>

#include <array>
#include <memory>
#include <string>
#include <utility>

#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

// The parameter is the seed.
class LostConnections : public ::testing::TestWithParam<uint64_t> {
 protected:
  static constexpr uint64_t kClientTimeoutNs = 5 * kSecond;

  struct PendingPut {
    std::unique_ptr<Unwaited> call;
    uint64_t begin_ns = 0;
  };

  void Pass(uint64_t ns) { cluster_.RunUntil(cluster_.scheduler().now_ns() + ns, nullptr); }

  size_t FindFollower() { return cluster_.node(0).core()->raft()->role() == raft::Role::kLeader ? 1 : 0; }

  // Checks the put of each client, and submits the next one if it has finished.
  void StepClients(size_t node) {
    const uint64_t now_ns = cluster_.scheduler().now_ns();
    for (PendingPut& put : puts_) {
      if (put.call != nullptr) {
        ASSERT_LT(now_ns - put.begin_ns, kClientTimeoutNs);
        if (!put.call->is_done) continue;
        ASSERT_EQ(put.call->code, KW_OK);
      }
      Request request;
      request.kind = Kind::kPut;
      request.txn.then_ops.push_back({KW_OP_PUT, 0, std::to_string(put_count_++), "", "value"});
      put = {std::make_unique<Unwaited>(std::move(request)), now_ns};
      cluster_.Submit(node, put.call->holder.get());
    }
  }

  // Resets the connections between two members. The frames that are under way are lost.
  void Cut(size_t a, size_t b) {
    cluster_.network().Block(a, b, true);
    cluster_.network().Block(b, a, true);
    cluster_.network().Reset(a, b, 0);
    Pass(kMillisecond);
    cluster_.network().HealAll();
  }

  std::array<PendingPut, 8> puts_;  // They must outlive the cluster.
  uint64_t put_count_ = 0;
  Cluster cluster_{GetParam(), Swarm::Quiet(), false};
  Script script_{&cluster_};
};

TEST_P(LostConnections, EachWriteThroughAFollowerSucceedsOnce) {
  cluster_.StartAll();
  ASSERT_TRUE(script_.Put(0, "first", ""));
  Pass(kSecond);
  const int64_t first_revision = script_.last_revision();
  const size_t follower = FindFollower();
  Random random(GetParam());

  for (int cut = 0; cut < 20; ++cut) {
    for (const uint64_t until = put_count_ + random.Between(10, 100); put_count_ < until;) {
      ASSERT_NO_FATAL_FAILURE(StepClients(follower)) << "after " << cut << " cuts";
      Pass(random.Between(1, kMillisecond));
      ASSERT_EQ(cluster_.failure(), "");
    }
    const size_t member = random.Below(3);
    Cut(member, (member + 1) % 3);
  }
  for (const PendingPut& put : puts_) {
    cluster_.RunUntil(put.begin_ns + kClientTimeoutNs, [&] { return put.call->is_done; });
    ASSERT_TRUE(put.call->is_done);
    EXPECT_EQ(put.call->code, KW_OK);
  }

  Pass(kClientTimeoutNs);  // A duplicate would arrive meanwhile.
  EXPECT_GT(cluster_.network().frames_lost(), 0U);
  for (size_t node = 0; node < 3; ++node) {
    const auto keys = script_.ReadAll(node);
    ASSERT_TRUE(keys.has_value());
    EXPECT_EQ(keys->size(), put_count_ + 1);
  }
  EXPECT_EQ(script_.last_revision() - first_revision, static_cast<int64_t>(put_count_));
  EXPECT_EQ(cluster_.failure(), "");
}

INSTANTIATE_TEST_SUITE_P(Seeds, LostConnections, ::testing::Range<uint64_t>(1, 21));

}  // namespace
}  // namespace keyway::sim
