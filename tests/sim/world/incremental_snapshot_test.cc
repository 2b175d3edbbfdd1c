// SPDX-License-Identifier: Apache-2.0
//
// A member that returns after the log has been truncated receives only the records that it lacks.
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <string>
#include <string_view>

#include "kernel/replica/peers/peer_wire.h"
#include "kernel/replica/snapshot/snapshot.h"
#include "kernel/state/store_format.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

class IncrementalSnapshot : public testing::Test {
 protected:
  static constexpr int kKeys = 100;
  static constexpr size_t kValueBytes = 500;

  // One follower is stopped. Of its keys, the others then overwrite 5, delete 5, and create one of those again.
  IncrementalSnapshot() {
    cluster_.StartAll();
    for (int i = 0; i < kKeys; ++i) EXPECT_TRUE(script_.Put(0, Key(i), std::string(kValueBytes, 'o')));
    Pass(3 * kSecond);
    while (cluster_.node(leader_).core()->raft()->role() != raft::Role::kLeader) ++leader_;
    behind_ = (leader_ + 1) % 3;
    cluster_.node(behind_).Kill(false);
    for (int i = 0; i < 10; ++i) {
      EXPECT_TRUE(i < 5 ? script_.Put(leader_, Key(i * 7), std::string(kValueBytes, 'n'))
                        : script_.Remove(leader_, Key(i * 7)));
      Pass(500 * kMillisecond);
    }
    EXPECT_TRUE(script_.Put(leader_, Key(35), "again"));
    EXPECT_TRUE(script_.Compact(leader_, script_.last_revision()));
    Pass(3 * kSecond);
    auto& on_send = cluster_.network().on_send;
    on_send = [this, check = on_send](size_t slot, const kw_frame& frame) {
      check(slot, frame);
      CountChunk(frame);
    };
  }

  static Swarm MakeSwarm() {
    Swarm swarm;
    swarm.spares = 0;
    swarm.digest_interval_ms = 0;  // A scrub would find damage before a snapshot does.
    swarm.log_entries_kept = 2;
    swarm.log_entries_per_truncation = 1;
    swarm.snapshot_chunk_bytes = 100;
    swarm.segment_bytes = 16 << 10;
    return swarm;
  }
  static std::string Key(int number) { return "k" + std::to_string(number); }
  void Pass(uint64_t ns) { cluster_.RunUntil(cluster_.scheduler().now_ns() + ns, nullptr); }
  bool Await(const std::function<bool()>& condition) {
    return cluster_.RunUntil(cluster_.scheduler().now_ns() + (60 * kSecond), condition);
  }

  void CountChunk(const kw_frame& frame) {
    Reader reader(ToView(frame.head));
    core::FrameHeader header;
    if (!core::DecodeFrameHeader(&reader, &header) || header.kind != core::FrameKind::kSnapshotChunk) return;
    reader.Raw(16);
    ((reader.Byte() & core::kChunkIsIncremental) != 0 ? incremental_bytes_ : whole_bytes_) += frame.body.len;
  }
  size_t CountRecords(size_t node) {
    size_t count = 0;
    cluster_.node(node).store().VisitValues([&](uint32_t table, const std::string&, std::string*) {
      count += table == core::kTableRevisions ? 1 : 0;
    });
    return count;
  }
  void ExpectAllWritesAlsoAfterARestart() {
    for (int start = 0; start < 2; ++start) {
      std::string why;
      ASSERT_TRUE(Await([&] { return cluster_.IsUp(behind_) && cluster_.IsTogether(&why); }))
          << why << cluster_.failure();
      EXPECT_EQ(script_.ReadAll(behind_), script_.ReadAll(leader_));
      EXPECT_EQ(script_.ReadAll(behind_).value_or(script_.acknowledged()).size(), kKeys - 4U);
      Pass(3 * kSecond);
      EXPECT_EQ(CountRecords(behind_), CountRecords(leader_));
      if (start == 0) cluster_.StopMachine(behind_, 10 * kMillisecond);
      Pass(2 * kSecond);
    }
    EXPECT_EQ(cluster_.failure(), "");
  }

  Cluster cluster_{1, MakeSwarm(), false};
  Script script_{&cluster_};
  size_t leader_ = 0, behind_ = 0;
  size_t incremental_bytes_ = 0, whole_bytes_ = 0;
};

TEST_F(IncrementalSnapshot, CarriesOnlyTheChangesAndRemovesKeysWhoseTombstonesAreGone) {
  ASSERT_TRUE(cluster_.StartAlone(behind_));

  ExpectAllWritesAlsoAfterARestart();

  EXPECT_EQ(whole_bytes_, 0U);
  EXPECT_GT(incremental_bytes_, 5 * kValueBytes);
  EXPECT_LT(incremental_bytes_, 8 * kValueBytes);
}

TEST_F(IncrementalSnapshot, WaitsForTheLeadersCompaction) {
  EXPECT_TRUE(script_.Put(leader_, Key(1), "new"));
  ASSERT_TRUE(cluster_.StartAlone(behind_));
  EXPECT_TRUE(script_.Compact(leader_, script_.last_revision()));

  ExpectAllWritesAlsoAfterARestart();

  EXPECT_EQ(whole_bytes_, 0U);
}

TEST_F(IncrementalSnapshot, LeavesTheOldDataUsableIfItsSenderIsCutOff) {
  const size_t old_count = CountRecords(behind_);
  ASSERT_TRUE(cluster_.StartAlone(behind_));
  const uint64_t old_digest = cluster_.node(behind_).core()->digest();
  const auto cut = [this](bool is_cut) {
    for (const size_t other : {leader_, 3 - leader_ - behind_}) {
      cluster_.network().Block(other, behind_, is_cut);
      cluster_.network().Block(behind_, other, is_cut);
    }
  };
  ASSERT_TRUE(
      Await([&] { return incremental_bytes_ > 2 * kValueBytes && CountRecords(behind_) > old_count; }));

  cut(true);
  Pass(2 * core::kSnapshotStallMs * kMillisecond);

  const core::Core& core = *cluster_.node(behind_).core();
  EXPECT_TRUE(core.digest_is_final());
  EXPECT_EQ(CountRecords(behind_), core.digest() == old_digest ? old_count : CountRecords(leader_));
  cut(false);
  ExpectAllWritesAlsoAfterARestart();
  EXPECT_EQ(whole_bytes_, 0U);
}

TEST_F(IncrementalSnapshot, FallsBackToAWholeOneIfTheDigestDiffers) {
  // The leader's disk returns one new record wrongly, until the member has asked for a whole snapshot.
  const auto flip = [this] {
    cluster_.node(leader_).store().VisitValues([](uint32_t table, const std::string&, std::string* value) {
      if (table == core::kTableRevisions && value->contains(Key(35))) value->front() ^= 1;
    });
  };
  cluster_.AllowDamage(leader_);
  flip();
  ASSERT_TRUE(cluster_.StartAlone(behind_));
  ASSERT_TRUE(Await([&] { return whole_bytes_ != 0; })) << cluster_.failure();
  flip();

  ExpectAllWritesAlsoAfterARestart();

  EXPECT_GT(incremental_bytes_, 0U);
  EXPECT_GT(whole_bytes_, (kKeys - 5) * kValueBytes);
}

}  // namespace
}  // namespace keyway::sim
