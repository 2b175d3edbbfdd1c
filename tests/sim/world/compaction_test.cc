// SPDX-License-Identifier: Apache-2.0
//
// What a compaction, or an entry with many changes, does to the engine: the right versions, in the right order,
// in calls of bounded size, whatever apply and the process do meanwhile.
#include <gtest/gtest.h>

#include <map>
#include <string>

#include "keyway/kernel.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

Request PutOf(const std::string& key, const std::string& value) {
  Request request;
  request.kind = Kind::kPut;
  request.txn.then_ops.push_back({KW_OP_PUT, 0, key, "", value});
  return request;
}

Request CompactAt(int64_t revision) {
  Request request;
  request.kind = Kind::kCompact;
  request.revision = revision;
  request.physical = true;
  return request;
}

// One entry puts a key twice, compacts at the second put and needs a record from the engine: apply waits for
// that with the puts done and not yet on their way to the engine.
TEST(Compaction, AtARevisionOfItsOwnEntryLeavesTheEngineInOrder) {
  Swarm swarm;
  swarm.spares = 0;
  swarm.cache_bytes = 0;
  swarm.recent_bytes = 0;
  swarm.digest_interval_ms = 1000;
  Cluster cluster(1, swarm, false);
  Script script(&cluster);
  cluster.StartAll();
  ASSERT_TRUE(script.Put(0, "old", std::string(100, 'v')));
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(script.Put(0, "other" + std::to_string(i), std::string(100, 'v')));
  const auto pass = [&](uint64_t ns) { cluster.RunUntil(cluster.scheduler().now_ns() + ns, nullptr); };
  pass(3 * kSecond);  // The engines have it.
  size_t leader = 0;
  while (cluster.node(leader).core()->raft()->role() != raft::Role::kLeader) ++leader;
  for (size_t node = 0; node < 3; ++node) {
    cluster.node(node).reads_hang_until_ns = cluster.scheduler().now_ns() + kSecond;
  }

  Request remove;
  remove.kind = Kind::kDelete;
  remove.txn.then_ops.push_back({KW_OP_DELETE, KW_DELETE_PREV_KV, "old"});
  Unwaited first(PutOf("a", "1")), second(PutOf("a", "2")), compact(CompactAt(script.last_revision() + 2)),
      last(std::move(remove));
  for (Unwaited* one : {&first, &second, &compact, &last}) cluster.Submit(leader, one->holder.get());
  ASSERT_TRUE(
      cluster.RunUntil(cluster.scheduler().now_ns() + 500 * kMillisecond, [&] { return second.is_done; }));
  ASSERT_FALSE(last.is_done);
  ASSERT_TRUE(cluster.RunUntil(cluster.scheduler().now_ns() + 10 * kSecond,
                               [&] { return last.is_done && compact.is_done; }));
  EXPECT_EQ(compact.code, KW_OK);
  pass(5 * kSecond);  // The engines are compared with their digests.

  EXPECT_EQ(cluster.failure(), "");
  for (size_t node = 0; node < 3; ++node) {
    ASSERT_TRUE(cluster.IsUp(node)) << cluster.node(node).failure();
    cluster.node(node).Stop();
    EXPECT_TRUE(cluster.StartAlone(node)) << cluster.node(node).failure();
  }
}

// A single node that does little at a time.
class ManyVersions : public testing::Test {
 protected:
  static constexpr size_t kKeysPerTurn = 2;
  static constexpr size_t kOpsPerCall = 4 * kKeysPerTurn;  // See cluster.cc.

  void Start() {
    Swarm swarm;
    swarm.voters = 1;
    swarm.spares = 0;
    swarm.compact_keys_per_turn = kKeysPerTurn;
    cluster_ = std::make_unique<Cluster>(1, swarm, false);
    script_ = std::make_unique<Script>(cluster_.get());
    cluster_->StartAll();
  }
  // Many versions of 12 keys, half of which are deleted in the end.
  void Fill() {
    Start();
    for (int i = 0; i < 120; ++i)
      ASSERT_TRUE(script_->Put(0, "k" + std::to_string(i % 12), std::to_string(i)));
    for (int i = 0; i < 12; i += 2) ASSERT_TRUE(script_->Remove(0, "k" + std::to_string(i)));
    ASSERT_TRUE(script_->Put(0, "last", ""));
    Pass(2 * kSecond);
    store().TakeLargestWrite();
  }
  void Pass(uint64_t ns) { cluster_->RunUntil(cluster_->scheduler().now_ns() + ns, nullptr); }
  SimStore& store() { return cluster_->node(0).store(); }

  std::unique_ptr<Cluster> cluster_;
  std::unique_ptr<Script> script_;
};

TEST_F(ManyVersions, AreCompactedInBoundedBatches) {
  ASSERT_NO_FATAL_FAILURE(Fill());
  const size_t pairs = store().pairs();
  const uint64_t writes = cluster_->node(0).calls(Call::kStoreWrite);

  Unwaited compact(CompactAt(script_->last_revision()));
  cluster_->Submit(0, compact.holder.get());
  ASSERT_TRUE(
      cluster_->RunUntil(cluster_->scheduler().now_ns() + 10 * kSecond, [&] { return compact.is_done; }));

  // 6 keys live and `last`; of the others nothing is left.
  EXPECT_EQ(pairs - store().pairs(), 120u);
  EXPECT_EQ(store().TakeLargestWrite(), kOpsPerCall + 4);  // And the sizes, key count, format and applied point.
  EXPECT_GE(cluster_->node(0).calls(Call::kStoreWrite) - writes, 120 / kOpsPerCall);
}

// A crash at each write of it. What was deleted stays deleted, and the compaction goes on after the start.
TEST_F(ManyVersions, AreCompactedAlthoughTheProcessDies) {
  bool was_crash = true;
  for (uint64_t nth = 1; was_crash; ++nth) {
    ASSERT_NO_FATAL_FAILURE(Fill());
    const size_t pairs = store().pairs();
    cluster_->node(0).DieAtCallOf(nth % 2 == 0 ? Call::kStoreSync : Call::kStoreWrite, (nth + 1) / 2);
    Unwaited compact(CompactAt(script_->last_revision()));
    cluster_->Submit(0, compact.holder.get());
    Pass(3 * kSecond);
    was_crash = !compact.is_done;
    cluster_->node(0).DieAtCallOf(Call::kStoreWrite, 0);

    ASSERT_TRUE(cluster_->RunUntil(cluster_->scheduler().now_ns() + 20 * kSecond, [&] {
      return cluster_->IsUp(0) && cluster_->node(0).core()->digest_is_final();
    })) << cluster_->node(0).failure();
    Pass(2 * kSecond);
    const auto found = script_->ReadAll(0);
    ASSERT_TRUE(found.has_value());
    EXPECT_EQ(found->size(), 7u) << "after a crash at call " << nth;
    EXPECT_EQ(script_->Missing(*found), "");
    EXPECT_EQ(pairs - store().pairs(), 120u);
    EXPECT_EQ(cluster_->failure(), "");
    script_.reset();
    cluster_.reset();
    ASSERT_LT(nth, 200u);
  }
}

// Its records go to the engine before what makes them count. A process that dies between applies it again.
TEST_F(ManyVersions, OfOneEntryAreWrittenInBoundedCalls) {
  constexpr size_t kKeys = 40;
  bool was_crash = true;
  for (uint64_t nth = 1; was_crash; ++nth) {
    ASSERT_NO_FATAL_FAILURE(Start());
    for (size_t i = 0; i < kKeys; ++i) ASSERT_TRUE(script_->Put(0, "k" + std::to_string(i), "v"));
    Pass(2 * kSecond);
    const size_t pairs = store().pairs();
    store().TakeLargestWrite();
    cluster_->node(0).DieAtCallOf(nth % 2 == 0 ? Call::kStoreSync : Call::kStoreWrite, (nth + 1) / 2);
    Request remove;
    remove.kind = Kind::kDelete;
    remove.txn.then_ops.push_back({KW_OP_DELETE, 0, "k", "l"});
    Unwaited all(std::move(remove));
    cluster_->Submit(0, all.holder.get());
    cluster_->RunUntil(cluster_->scheduler().now_ns() + 3 * kSecond, [&] { return !cluster_->IsUp(0); });
    was_crash = !cluster_->IsUp(0);
    cluster_->node(0).DieAtCallOf(Call::kStoreWrite, 0);

    ASSERT_TRUE(cluster_->RunUntil(cluster_->scheduler().now_ns() + 20 * kSecond, [&] {
      return cluster_->IsUp(0);
    })) << cluster_->node(0).failure();
    Pass(2 * kSecond);
    EXPECT_EQ(script_->ReadAll(0)->size(), 0u) << "after a death at call " << nth;
    EXPECT_EQ(store().pairs(), pairs + kKeys) << "after a death at call " << nth;
    EXPECT_EQ(store().TakeLargestWrite(), kOpsPerCall);
    cluster_->node(0).Stop();
    EXPECT_TRUE(cluster_->StartAlone(0)) << cluster_->node(0).failure();
    EXPECT_EQ(cluster_->failure(), "");
    script_.reset();
    cluster_.reset();
    ASSERT_LT(nth, 50u);
  }
}

}  // namespace
}  // namespace keyway::sim
