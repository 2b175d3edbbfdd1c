// SPDX-License-Identifier: Apache-2.0
//
// A member catches up while its own disk, the leader's disk or the frames between them are faulty.
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <string_view>

#include "kernel/replica/peers/peer_wire.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

// Three members, of which one is stopped and needs a snapshot.
struct LaggingCluster {
  LaggingCluster() {
    cluster.StartAll();
    EXPECT_TRUE(script.Put(0, "old", "0"));
    Pass(3 * kSecond);
    while (cluster.node(leader).core()->raft()->role() != raft::Role::kLeader) ++leader;
    behind = (leader + 1) % 3;
    cluster.node(behind).Kill(false);
    for (int i = 0; i < 20; ++i) {
      EXPECT_TRUE(script.Put(leader, "k" + std::to_string(i), std::string(50, 'v')));
      Pass(300 * kMillisecond);
    }
  }

  static Swarm MakeSwarm() {
    Swarm swarm;
    swarm.spares = 0;
    swarm.log_entries_kept = 2;
    swarm.log_entries_per_truncation = 1;
    swarm.snapshot_chunk_bytes = 600;
    swarm.segment_bytes = 16 << 10;
    return swarm;
  }

  void Pass(uint64_t ns) { cluster.RunUntil(cluster.scheduler().now_ns() + ns, nullptr); }

  void WaitUntilCaughtUp() {
    std::string why;
    EXPECT_TRUE(cluster.RunUntil(cluster.scheduler().now_ns() + (60 * kSecond),
                                 [&] { return cluster.IsTogether(&why); }))
        << why << cluster.failure();
  }

  void ExpectAllWrites() {
    Pass(5 * kSecond);  // A member that has found damage may restart.
    WaitUntilCaughtUp();
    for (size_t node = 0; node < 3; ++node) EXPECT_EQ(script.ReadAll(node), script.acknowledged()) << node;
    EXPECT_EQ(cluster.failure(), "");
  }

  Cluster cluster{1, MakeSwarm(), false};
  Script script{&cluster};
  size_t leader = 0, behind = 0;
};

// Returns false if the transfer makes fewer calls.
bool FailReadOfTransfer(bool is_at_sender, Call call, uint64_t nth, int32_t code) {
  SCOPED_TRACE(testing::Message() << (is_at_sender ? "sender: " : "receiver: ") << NameOf(call) << " " << nth
                                  << " fails with " << code);
  LaggingCluster world;
  EXPECT_TRUE(world.cluster.StartAlone(world.behind));
  SimNode& node = world.cluster.node(is_at_sender ? world.leader : world.behind);
  const uint64_t failing_call = node.calls(call) + nth;
  node.FailCall(call, nth, code);
  world.WaitUntilCaughtUp();
  const bool has_failed = node.calls(call) >= failing_call;
  node.FailCall(call, 0, KW_OK);
  world.ExpectAllWrites();
  return has_failed;
}

TEST(CatchUpFaults, ASnapshotArrivesAfterAFailureOfEachRead) {
  for (const bool is_at_sender : {true, false}) {
    int failure_count = 0;
    for (const Call call :
         {Call::kStoreViewOpen, Call::kStoreGet, Call::kStoreCursorOpen, Call::kStoreCursorNext}) {
      for (const int32_t code : {KW_DATA_LOSS, KW_INTERNAL}) {
        for (uint64_t nth = 1; !HasFailure() && FailReadOfTransfer(is_at_sender, call, nth, code); ++nth)
          ++failure_count;
      }
    }
    EXPECT_GE(failure_count, 6);
  }
}

// A hello that ends before an optional field is the valid hello of an earlier release.
bool IsValidHello(std::string_view bytes) {
  Reader reader(bytes);
  core::FrameHeader header;
  return core::DecodeFrameHeader(&reader, &header) && header.kind == core::FrameKind::kHello &&
         core::DecodeHello(&reader).has_value();
}

// Delivers each proper prefix of the frame to its receiver, ahead of the frame itself.
void DeliverFramePrefixes(Cluster* cluster, const core::FrameHeader& header, const std::string& bytes) {
  for (size_t slot = 0; slot < cluster->node_count(); ++slot) {
    if (!cluster->IsUp(slot) || cluster->node(slot).core()->member_id() != header.to) continue;
    cluster->node(slot).Post([bytes, from = header.from](core::Core& receiver) {
      for (size_t size = 0; size < bytes.size(); ++size) {
        const std::string prefix = bytes.substr(0, size);
        if (!IsValidHello(prefix)) receiver.OnFrame(from, prefix);
      }
    });
  }
}

TEST(CatchUpFaults, TruncatedFramesChangeNoDataAndStopNoMember) {
  using core::FrameKind;
  std::map<FrameKind, int> counts;
  Unwaited grant({.kind = Kind::kLeaseGrant, .lease = 7, .ttl_s = 600});
  Unwaited renewal({.kind = Kind::kLeaseKeepAlive, .lease = 7});
  LaggingCluster world;
  auto& on_send = world.cluster.network().on_send;
  on_send = [&, check = on_send](size_t slot, const kw_frame& frame) {
    check(slot, frame);
    const std::string bytes = std::string(ToView(frame.head)).append(ToView(frame.body));
    Reader reader(bytes);
    core::FrameHeader header;
    ASSERT_TRUE(core::DecodeFrameHeader(&reader, &header));
    ++counts[header.kind];
    DeliverFramePrefixes(&world.cluster, header, bytes);
  };

  ASSERT_TRUE(world.cluster.StartAlone(world.behind));
  world.ExpectAllWrites();
  EXPECT_TRUE(world.script.Put(world.behind, "forwarded", "value"));
  for (Unwaited* request : {&grant, &renewal}) {
    world.cluster.Submit(world.behind, request->holder.get());
    world.Pass(kSecond);
    EXPECT_TRUE(request->is_done && request->code == KW_OK);
  }
  world.cluster.StopMachine(world.leader, 2 * kSecond);
  world.ExpectAllWrites();

  for (const FrameKind kind :
       {FrameKind::kHello, FrameKind::kRaft, FrameKind::kPropose, FrameKind::kLeaseQuery,
        FrameKind::kLeaseAnswer, FrameKind::kSnapshotChunk, FrameKind::kSnapshotAck,
        FrameKind::kSnapshotBaseQuery, FrameKind::kSnapshotBase, FrameKind::kDigestReport}) {
    EXPECT_GT(counts[kind], 0) << static_cast<int>(kind);
  }
}

}  // namespace
}  // namespace keyway::sim
