// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/maintenance/snapshots.h"

#include <gtest/gtest.h>

#include <deque>
#include <span>
#include <string>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

struct AskedSnapshot : Asked<kw_snapshot_request> {
  explicit AskedSnapshot(uint64_t id = 0, uint64_t flags = 0) : Asked(KW_REQ_SNAPSHOT) {
    request.id = id;
    request.snapshot_flags = flags;
  }
  const kw_snapshot& snapshot() const { return *reply->snapshot; }
};

void Put(ServingMember* member, std::string_view key) {
  AskedPut put(key);
  member->service.Submit(put.get());
  member->Run();
  ASSERT_TRUE(put.is_ok());
}

// Until the engine has what it lacks.
void Submit(ServingMember* member, AskedSnapshot* asked) {
  member->service.Submit(asked->get());
  member->checkpointer.MaybeWrite(member->service.wants_store());
  member->Run();
}

TEST(Snapshots, HaveAllThatWasAppliedBeforeAndNothingLater) {
  ServingMember member;
  member.Lead();
  Put(&member, "a");
  Put(&member, "b");

  AskedSnapshot first;
  Submit(&member, &first);
  ASSERT_TRUE(first.is_ok()) << first.text;
  Put(&member, "c");
  AskedSnapshot again(first.snapshot().id, KW_SNAPSHOT_FROM_START);
  Submit(&member, &again);

  ASSERT_TRUE(again.is_ok()) << again.text;
  for (const AskedSnapshot* asked : {&first, &again}) {
    EXPECT_EQ(asked->snapshot().is_last, 1u);
    EXPECT_EQ(asked->snapshot().revision, 3);
    ASSERT_EQ(asked->snapshot().record_count, 2u);
    EXPECT_EQ(asked->snapshot().records[1].revision, 3);
    EXPECT_EQ(asked->reply->member_count, 1u);
  }
}

TEST(Snapshots, FailIfTheEngineHasLostAnItem) {
  for (const Table table : {kTableRevisions, kTableMembers}) {
    for (const uint64_t flags : {uint64_t{0}, uint64_t{KW_SNAPSHOT_SINCE}}) {
      ServingMember member;
      member.Lead();
      for (const char* key : {"a", "b", "c"}) Put(&member, key);
      AskedSnapshot intact;
      Submit(&member, &intact);
      ASSERT_TRUE(intact.is_ok()) << intact.text;
      member.store.tables[table].erase(std::prev(member.store.tables[table].end()));

      AskedSnapshot damaged(flags == 0 ? 0 : 3, flags);
      Submit(&member, &damaged);

      EXPECT_EQ(damaged.outcome.code, KW_DATA_LOSS);
      EXPECT_NE(member.damage.what(), "");
    }
  }
}

TEST(Snapshots, MayHaveOnlyWhatCameSince) {
  ServingMember member;
  member.Lead();
  for (const char* key : {"a", "b", "c"}) Put(&member, key);

  AskedSnapshot since(/*id=*/3, KW_SNAPSHOT_SINCE);
  Submit(&member, &since);
  AskedSnapshot again(since.snapshot().id, KW_SNAPSHOT_FROM_START);
  Submit(&member, &again);

  for (const AskedSnapshot* asked : {&since, &again}) {
    ASSERT_TRUE(asked->is_ok()) << asked->text;
    ASSERT_EQ(asked->snapshot().record_count, 2u);
    EXPECT_EQ(asked->snapshot().records[0].revision, 3);
    EXPECT_EQ(asked->reply->member_count, 1u);
  }
}

// Reads a snapshot with KW_SNAPSHOT_SIZED. Returns its bound, and the totals of its records from `from` on.
std::pair<mvcc::RecordTotals, mvcc::RecordTotals> ReadSized(ServingMember* member, int64_t from,
                                                            size_t* empty_chunks) {
  std::deque<AskedSnapshot> chunks;
  mvcc::RecordTotals totals;
  Submit(member, &chunks.emplace_back(from, KW_SNAPSHOT_SIZED));
  for (*empty_chunks = 0; chunks.back().is_ok(); Submit(member, &chunks.emplace_back(chunks[0].snapshot().id))) {
    const kw_snapshot& chunk = chunks.back().snapshot();
    *empty_chunks += chunk.record_count == 0 && chunk.is_last == 0 ? 1 : 0;
    for (const kw_snapshot_record& record : std::span(chunk.records, chunk.record_count)) {
      totals.count += record.revision >= from ? 1 : 0;
      totals.bytes += record.revision >= from ? record.record.len : 0;
    }
    if (chunk.is_last != 0) return {{chunk.record_count_max, chunk.record_bytes_max}, totals};
  }
  ADD_FAILURE() << chunks.back().text;
  return {};
}

TEST(Snapshots, StateTheirSizeAtOnceOrAfterMeasuring) {
  ServingMember member;
  member.Lead();
  const std::string value(kSnapshotChunkBytes, 'v');
  for (int i = 0; i < 20; ++i) {
    AskedPut put(i % 2 == 0 ? "a" : "b", value);
    member.service.Submit(put.get());
    member.Run();
    ASSERT_TRUE(put.is_ok()) << put.text;
  }
  size_t empty_chunks = 0;

  const auto [stored_bound, all] = ReadSized(&member, 0, &empty_chunks);
  EXPECT_EQ(all.count, 20U);
  EXPECT_EQ(stored_bound, all);
  EXPECT_EQ(empty_chunks, 0U);

  const auto [bound, later] = ReadSized(&member, 19, &empty_chunks);
  EXPECT_EQ(later.count, 3U);
  EXPECT_EQ(bound, later);

  // An older release leaves the item as it was.
  member.store.tables[kTableMeta][std::string(kMetaRecordSizes)] = EncodeRecordSizes({.digest = 1});
  EXPECT_EQ(ReadSized(&member, 0, &empty_chunks).first, all);
  EXPECT_EQ(empty_chunks, 2U);
}

TEST(Snapshots, AreClosedWithTheirLastReply) {
  ServingMember member;
  member.Lead();
  Put(&member, "a");

  for (size_t i = 0; i < 2 * kClientSnapshotsMax; ++i) {
    AskedSnapshot asked;
    Submit(&member, &asked);
    EXPECT_TRUE(asked.is_ok()) << asked.text;
  }
}

TEST(Snapshots, AreFewAtATimeAndNotForWhoDoesNotGoOn) {
  ServingMember member;
  member.Lead();
  Put(&member, "a");
  AskedSnapshot held[kClientSnapshotsMax], refused, later;
  for (AskedSnapshot& asked : held) Submit(&member, &asked);

  Submit(&member, &refused);
  EXPECT_EQ(refused.outcome.code, KW_RESOURCE_EXHAUSTED);
  member.self.now_ns += (kClientSnapshotIdleMs + 1) * 1'000'000;
  member.service.snapshots.Tick();
  member.Run();
  AskedSnapshot idle(held[0].snapshot().id);
  Submit(&member, &idle);
  Submit(&member, &later);

  EXPECT_EQ(idle.outcome.code, KW_ABORTED);
  EXPECT_TRUE(later.is_ok()) << later.text;
}

// Four that nobody read kept all others from a backup for a minute, and were then asked for again.
TEST(Snapshots, OneThatNobodyReadsMakesRoomForAnother) {
  ServingMember member;
  member.Lead();
  Put(&member, "a");
  AskedSnapshot held[kClientSnapshotsMax], refused, later;
  for (AskedSnapshot& asked : held) Submit(&member, &asked);
  member.self.now_ns += (kClientSnapshotSpareMs - 1) * 1'000'000;
  Submit(&member, &refused);
  EXPECT_EQ(refused.outcome.code, KW_RESOURCE_EXHAUSTED);

  member.self.now_ns += 1'000'000;
  Submit(&member, &later);
  EXPECT_TRUE(later.is_ok()) << later.text;
}

TEST(Snapshots, AreNotForWhoSipsForEver) {
  ServingMember member;
  member.Lead();
  Put(&member, "a");
  const auto chunks_until_refused = [&](uint64_t pause_ms) {
    AskedSnapshot opened;
    Submit(&member, &opened);
    // The plugin goes over all of it before the client gets anything.
    for (int i = 0; i < 100; ++i) {
      AskedSnapshot quick(opened.snapshot().id, KW_SNAPSHOT_FROM_START);
      Submit(&member, &quick);
    }
    for (int i = 0; i < 100; ++i) {
      member.self.now_ns += pause_ms * 1'000'000;
      member.service.snapshots.Tick();
      member.Run();
      AskedSnapshot next(opened.snapshot().id, KW_SNAPSHOT_FROM_START);
      Submit(&member, &next);
      if (next.outcome.code == KW_ABORTED) return i;
    }
    return 100;
  };

  EXPECT_LT(chunks_until_refused(kClientSnapshotIdleMs / 2), 5);
  const uint64_t chunk_ms = kSnapshotChunkBytes * 1000 / kClientSnapshotBytesPerSecond;
  EXPECT_EQ(chunks_until_refused(chunk_ms), 100);
}

TEST(Snapshots, AFullBackupIsPacedUnlessItsHoldDelaysACompaction) {
  for (const bool is_held : {false, true}) {
    ServingMember member;
    member.Lead();
    const std::string value(kSnapshotChunkBytes, 'v');
    for (int i = 0; i < 6; ++i) {
      AskedPut put("a", value);
      member.service.Submit(put.get());
      member.Run();
      ASSERT_TRUE(put.is_ok()) << put.text;
    }
    std::deque<AskedSnapshot> chunks;
    const auto read_chunk = [&](uint64_t id) {
      chunks.emplace_back(id).request.req.caller.kind = KW_CALLER_INTERNAL;
      Submit(&member, &chunks.back());
    };
    read_chunk(0);
    ASSERT_TRUE(chunks.front().is_ok()) << chunks.front().text;
    if (is_held) member.checkpointer.hold().Renew(2);
    ASSERT_TRUE(member.state.mvcc->ApplyCompact(member.state.mvcc->revision()).ok());
    while (member.compaction.Step()) {
    }
    member.self.ticks += 10'000 / member.self.config.tick_ms;
    BackgroundBudget& budget = *member.self.background;
    for (int period = 0; period < 5; ++period) {
      member.self.now_ns += BackgroundBudget::kPeriodNs;
      budget.NoteBacklog(true);
      budget.Update();
    }
    member.self.now_ns += BackgroundBudget::kPeriodNs / 2;  // Attended work pauses now.

    while (chunks.size() < 5 && chunks.back().is_ok()) read_chunk(chunks.front().snapshot().id);

    EXPECT_EQ(chunks.back().answers, is_held ? 1 : 0);
    budget.Close();
    member.Run();
    EXPECT_TRUE(chunks.back().is_ok()) << chunks.back().text;
  }
}

TEST(Snapshots, OneThatWaitsForAnInstallDoesNotHoldUpTheEndOfTheNode) {
  ServingMember member;
  member.Lead();
  member.state.is_partial = true;
  AskedSnapshot asked;
  member.service.Submit(asked.get());
  member.service.snapshots.Step();
  ASSERT_EQ(asked.answers, 0);

  member.service.Close();

  EXPECT_EQ(asked.outcome.detail, uint32_t{KW_DETAIL_STOPPED});
}

}  // namespace
}  // namespace keyway::core
