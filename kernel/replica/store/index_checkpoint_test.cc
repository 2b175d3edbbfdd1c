// SPDX-License-Identifier: Apache-2.0
//
// Writes index checkpoints beside writes and compactions, and restarts from them at random moments.
#include <gtest/gtest.h>

#include <cstdint>
#include <iterator>
#include <memory>
#include <random>
#include <string>
#include <utility>
#include <vector>

#include "kernel/mvcc/testing/test_support.h"
#include "kernel/replica/snapshot/restored_state.h"
#include "kernel/replica/store/compacted_sweep.h"
#include "kernel/replica/store/index_checkpoint_reader.h"
#include "kernel/replica/store/index_checkpoint_writer.h"
#include "kernel/replica/testing/replica_test_util.h"
#include "tests/runner/run_mode.h"

namespace keyway::core {
namespace {

using CheckpointStatus = FoundIndexCheckpoint::Status;

// Returns all that an index knows, in a form that can be compared.
std::string DumpIndex(const mvcc::Mvcc& mvcc) {
  mvcc::SegmentEncoder encoder(mvcc.index(), {});
  encoder.AppendThrough({.is_last = true}, SIZE_MAX);
  return encoder.bytes();
}

// One process of a member: the parts of the core that write the store.
struct CheckpointedMember {
  explicit CheckpointedMember(const CoreConfig& config) : member(1, config) {
    member.state.mvcc =
        std::make_unique<mvcc::Mvcc>(mvcc::Options{.index_fanout = 4}, member.state.leases.get());
    member.state.members.RaiseVersion(std::to_underlying(ReplayGate::kIndexCheckpoints));
  }

  void Start(MemoryStore::Tables tables, const Applied& applied) {
    member.store.tables = std::move(tables);
    std::string error;
    ASSERT_TRUE(
        IndexCheckpointReader(member.engine.store(), applied, &member.state).Read(true, &found, &error));
    if (found.status != CheckpointStatus::kLoaded) {
      ASSERT_TRUE(RestoredState(member.engine.store(), "", &member.state, false)
                      .ReadRecords(applied.revision, &error));
    }
    mvcc().FinishRestore(applied.revision, applied.compact_revision, applied.compacted);
    sweep.Begin(found.compacted_digest);
    writer.Begin(found);
  }
  void Run(const mvcc::TxnBuilder& builder) {
    mvcc::TxnRun run(&mvcc(), builder.txn(), nullptr);
    while (run.Step(3) != mvcc::Progress::kDone) Step();
    member.state.CollectChanges(SIZE_MAX);
  }
  void Put(const std::string& key) { Run(mvcc::TxnBuilder().Put(key, "value")); }
  bool Step() {
    sweep.Step([](int32_t, const std::string& error) { FAIL() << error; });
    const bool has_more = !sweep.is_active() && !writer.is_within_key() && compaction.Step();
    member.lanes.Run();
    return writer.Step() || has_more;
  }
  Applied Store() {
    if (compaction.HasDeletes()) compaction.TakeDeletes();
    const Applied applied{.revision = mvcc().revision(),
                          .compact_revision = mvcc().compact_revision(),
                          .compacted = compaction.IsDone(),
                          .digest = member.state.keys_digest.value()};
    StoreBatch batch = std::exchange(member.state.changes, {});
    writer.Seal(applied, &batch);
    std::string error;
    EXPECT_TRUE(member.engine.WriteNow(batch, &error)) << error;
    return applied;
  }
  Applied Settle() {
    while (Step() || !compaction.IsDone()) Store();
    return Store();
  }
  mvcc::Mvcc& mvcc() { return *member.state.mvcc; }

  TestMember member;
  Compaction compaction{member.self.config, &member.state, &member.engine, &member.lanes};
  IndexCheckpointWriter writer{&member.self, &member.state, &compaction};
  CompactedSweep sweep{{member.self.config, &member.state, &member.engine, &compaction}};
  FoundIndexCheckpoint found;
};

class IndexCheckpointTest : public testing::Test {
 protected:
  IndexCheckpointTest() {
    config_.index_checkpoint_after = 100;
    config_.steps.index_segment_bytes = 200;
    node_ = std::make_unique<CheckpointedMember>(config_);
  }
  static std::string KeyOf(uint64_t number) { return "/registry/pods/" + std::to_string(100'000 + number); }
  Applied Fill(uint64_t count) {
    for (uint64_t number = 0; number < count; ++number) node_->Put(KeyOf(number));
    return node_->Settle();
  }
  MemoryStore::Tables& tables() { return node_->member.store.tables; }

  // Restarts the member, and compares its index with the one that a scan of all records and a compaction give.
  void Restart(const Applied& applied) {
    MemoryStore::Tables records_only = tables();
    records_only[kTableIndex].clear();
    CheckpointedMember scanned(config_);
    scanned.Start(std::move(records_only), applied);
    ASSERT_EQ(scanned.member.state.keys_digest.value(), applied.digest);
    auto restarted = std::make_unique<CheckpointedMember>(config_);
    restarted->Start(tables(), applied);
    node_ = std::move(restarted);
    if (node_->found.status == CheckpointStatus::kLoaded) {
      scanned.mvcc().DropCompacted(applied.compact_revision, [](auto) {});
    }
    ASSERT_EQ(DumpIndex(node_->mvcc()), DumpIndex(scanned.mvcc()));
    ASSERT_EQ(node_->member.state.keys_digest.value(), applied.digest);
  }

  void WriteAtRandom(std::mt19937* random) {
    const uint64_t number = (*random)() % 300, kind = (*random)() % 100;
    if (kind < 25) return node_->Put("hot");
    if (kind < 27) return node_->Run(mvcc::TxnBuilder().Delete("hot"));
    if (kind < 80)
      return node_->Run(mvcc::TxnBuilder().Put(KeyOf(number), "value").Put(KeyOf(number + 1), ""));
    if (kind < 98)
      return node_->Run(mvcc::TxnBuilder().Delete(KeyOf(number), KeyOf(number + 1 + (*random)() % 20)));
    (void)node_->mvcc().ApplyCompact(node_->mvcc().revision() -
                                     static_cast<int64_t>(kind == 98 ? 0 : number));
  }

  CoreConfig config_;
  std::unique_ptr<CheckpointedMember> node_;
};

TEST_F(IndexCheckpointTest, EveryBatchLeavesACheckpointThatEqualsAScan) {
  size_t loaded_count = 0, swept_count = 0;
  for (uint32_t seed = 1; seed <= ScaleToTier(25U) && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    std::mt19937 random(seed);
    config_.index_checkpoint_after = 1 + random() % 200;
    config_.steps.index_segment_bytes = 1 + random() % 300;
    config_.steps.read_keys_per_turn = 1 + random() % 100;
    config_.steps.compact_keys_per_turn = 1 + random() % 100;
    config_.steps.compact_deletes_per_batch = 1 + random() % 30;
    node_ = std::make_unique<CheckpointedMember>(config_);
    for (int round = 0; round < 40; ++round) {
      for (uint64_t count = random() % 60; count > 0; --count) {
        WriteAtRandom(&random);
        if (random() % 2 == 0) node_->Step();
        if (random() % 4 == 0) node_->Store();
      }
      if (random() % 8 == 0) node_->Settle();
      const bool had_checkpoint = tables()[kTableIndex].contains(kIndexManifestKey);
      const bool was_loaded = node_->found.status == CheckpointStatus::kLoaded;
      ASSERT_NO_FATAL_FAILURE(Restart(node_->Store()));
      ASSERT_NE(node_->found.status, CheckpointStatus::kDamaged) << node_->found.reason;
      ASSERT_TRUE(node_->found.status == CheckpointStatus::kLoaded || !(had_checkpoint && was_loaded));
      loaded_count += node_->found.status == CheckpointStatus::kLoaded ? 1 : 0;
      swept_count += node_->sweep.is_active() ? 1 : 0;
    }
  }
  EXPECT_GT(loaded_count, ScaleToTier(500U));
  EXPECT_GT(swept_count, ScaleToTier(100U));
}

TEST_F(IndexCheckpointTest, AStartReadsOnlyTheRecordsAfterTheCheckpoint) {
  Fill(2000);
  for (uint64_t number = 0; number < 50; ++number) node_->Put(KeyOf(number));

  Restart(node_->Settle());

  EXPECT_EQ(node_->found.status, CheckpointStatus::kLoaded);
  EXPECT_EQ(node_->found.replayed_count, 50u);
}

TEST_F(IndexCheckpointTest, OnlyChangedSegmentsAreWrittenAndAnIdleStoreWritesNone) {
  Fill(5000);
  const uint64_t whole_bytes = node_->writer.bytes();
  const uint64_t* const written = node_->member.self.metrics.index_checkpoint.written_bytes;
  const uint64_t before = *written;

  for (uint64_t number = 0; number < 1500; ++number) {
    node_->Put(KeyOf(number % 10));
    if (number % 100 == 0) (void)node_->mvcc().ApplyCompact(node_->mvcc().revision() - 50);
    node_->Settle();
  }
  const uint64_t after = *written;
  const Applied applied = node_->Settle();

  EXPECT_LT(after - before, whole_bytes / 2);
  EXPECT_EQ(*written, after);
  Restart(applied);
  EXPECT_LT(node_->found.replayed_count, 300u);
}

TEST_F(IndexCheckpointTest, TheCheckpointShrinksAfterDeletesAndACompaction) {
  Fill(2000);
  node_->Run(mvcc::TxnBuilder().Delete(KeyOf(0), KeyOf(2000)));
  node_->Put("last");
  ASSERT_TRUE(node_->mvcc().ApplyCompact(node_->mvcc().revision()).ok());

  Restart(node_->Settle());

  EXPECT_EQ(node_->found.status, CheckpointStatus::kLoaded);
  EXPECT_EQ(tables()[kTableRevisions].size(), 1u);
  EXPECT_LT(node_->writer.bytes(), 100u);
}

TEST_F(IndexCheckpointTest, TheEndsOfSegmentsAreASmallPartOfAnIndexWithLongKeys) {
  config_.steps.index_segment_bytes = StepSizes().index_segment_bytes;
  for (const size_t key_bytes : {1000U, 8000U, 50'000U}) {
    SCOPED_TRACE(key_bytes);
    node_ = std::make_unique<CheckpointedMember>(config_);
    // The second half of the keys is inserted between those of the first checkpoint.
    constexpr uint64_t kKeyCount = 200;
    for (const uint64_t first : {0U, 1U}) {
      for (uint64_t number = first; number < kKeyCount; number += 2) {
        node_->Put(KeyOf(number) + std::string(key_bytes, 'x'));
      }
      node_->Settle();
    }

    ASSERT_NO_FATAL_FAILURE(Restart(node_->Store()));

    ASSERT_EQ(node_->found.status, CheckpointStatus::kLoaded);
    size_t end_bytes = 0;
    for (const SegmentHeader& header : node_->found.segments) end_bytes += header.end.key.size();
    EXPECT_LE(end_bytes, kKeyCount * key_bytes / 20);
  }
}

// One turn encodes a whole segment, and reads each of its keys in full.
TEST_F(IndexCheckpointTest, ASegmentHoldsFewKeysThatShareAVeryLongPrefix) {
  config_.steps.index_segment_bytes = StepSizes().index_segment_bytes;
  node_ = std::make_unique<CheckpointedMember>(config_);
  constexpr size_t kKeyCount = 300, kPrefixBytes = 64 << 10, kKeyBytesPerSegmentMax = 4 << 20;
  for (uint64_t number = 0; number < kKeyCount; ++number) {
    node_->Put(std::string(kPrefixBytes, 'x') + KeyOf(number));
  }
  for (int second = 0; second < 10; ++second) {  // The pacer interrupts this much work.
    node_->member.Pass(1000);
    node_->Settle();
  }

  ASSERT_NO_FATAL_FAILURE(Restart(node_->Store()));

  ASSERT_EQ(node_->found.status, CheckpointStatus::kLoaded);
  EXPECT_GE(node_->found.segments.size(), kKeyCount * kPrefixBytes / kKeyBytesPerSegmentMax);
  EXPECT_LE(node_->found.segments.size(), kKeyCount / 20);
}

TEST_F(IndexCheckpointTest, AChangedOrMissingItemLeadsToAScan) {
  const Applied applied = Fill(120);
  const MemoryStore::Tables intact = tables();
  ASSERT_GT(intact[kTableIndex].size(), 10u);
  for (const auto& [key, value] : intact[kTableIndex]) {
    for (const size_t offset : {size_t{0}, value.size() / 2, value.size() - 1, value.size()}) {
      tables() = intact;
      if (offset < value.size()) {
        tables()[kTableIndex][key][offset] ^= 1;
      } else {
        tables()[kTableIndex].erase(key);
      }
      ASSERT_NO_FATAL_FAILURE(Restart(applied));
      EXPECT_NE(node_->found.status, CheckpointStatus::kLoaded) << key[0] << " at " << offset;
    }
  }
  Restart(node_->Settle());
  EXPECT_EQ(node_->found.status, CheckpointStatus::kLoaded);
}

TEST_F(IndexCheckpointTest, ALostRecordOfTheTailLeadsToAScan) {
  Fill(200);
  node_->Put("a");
  node_->Put("a");
  const Applied applied = node_->Store();
  tables()[kTableRevisions].erase(std::prev(tables()[kTableRevisions].end(), 2));

  CheckpointedMember restarted(config_);
  restarted.Start(tables(), applied);

  EXPECT_EQ(restarted.found.status, CheckpointStatus::kDamaged);
  EXPECT_NE(restarted.member.state.keys_digest.value(), applied.digest);
}

TEST_F(IndexCheckpointTest, AWriterThatDoesNotMaintainItMakesItStale) {
  Fill(200);
  const MemoryStore::Table old_checkpoint = tables()[kTableIndex];
  node_->Put("a");
  const Applied applied = node_->Store();
  tables()[kTableIndex] = old_checkpoint;
  config_.index_checkpoint_after = 0;

  Restart(applied);

  EXPECT_EQ(node_->found.status, CheckpointStatus::kUnused);
  node_->Settle();
  EXPECT_TRUE(tables()[kTableIndex].empty());
}

// A record with a damaged key is not in the index, and must not be deleted as if it had been compacted.
TEST_F(IndexCheckpointTest, TheSweepReportsDamagedOrMissingRecordsAndDeletesNothing) {
  Fill(5);
  (void)node_->mvcc().ApplyCompact(node_->mvcc().revision());
  node_->Settle();
  const MemoryStore::Table intact = tables()[kTableRevisions];
  MemoryStore::Table changed = intact;
  MemoryStore::Table misplaced = intact;
  changed.begin()->second.at(intact.begin()->second.find("pods")) = 'P';
  misplaced.begin()->second = intact.rbegin()->second;
  node_->sweep.Begin(/*compacted_digest=*/1);

  for (const MemoryStore::Table& records : {changed, misplaced, MemoryStore::Table()}) {
    tables()[kTableRevisions] = records;
    int32_t reported = KW_OK;
    node_->sweep.Step([&](int32_t code, const std::string&) { reported = code; });
    node_->member.lanes.Run();

    EXPECT_EQ(reported, KW_DATA_LOSS);
    EXPECT_TRUE(node_->compaction.IsDone());
    EXPECT_TRUE(node_->sweep.is_active());
  }
}

TEST_F(IndexCheckpointTest, NothingIsWrittenBeforeTheUpgradeIsFinalized) {
  node_->member.state.members.Clear();
  Fill(200);
  EXPECT_TRUE(tables()[kTableIndex].empty());
}

}  // namespace
}  // namespace keyway::core
