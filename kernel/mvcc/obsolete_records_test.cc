// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/obsolete_records.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <deque>
#include <random>
#include <utility>

namespace keyway::mvcc {
namespace {

RecordTotals SumOf(const ObsoleteRecords& records) {
  return records.Sum().value_or(RecordTotals{.count = UINT64_MAX, .bytes = UINT64_MAX});
}

TEST(ObsoleteRecords, TheSumIsATightUpperBoundAfterAnyCompactionAndRestart) {
  constexpr uint64_t kRecordBytesMax = 20'000;
  std::mt19937_64 random(1);  // NOLINT(cert-msc32-c, cert-msc51-cpp)
  ObsoleteRecords records;
  std::deque<std::pair<int64_t, uint64_t>> model;
  uint64_t bytes = 0;
  int64_t revision = 0, compacted = 0;
  for (int round = 0; round < 200; ++round) {
    for (uint64_t left = random() % 5000; left != 0; --left) {
      bytes += model.emplace_back(++revision, 1 + (random() % kRecordBytesMax)).second;
      records.Add(revision, model.back().second);
    }
    compacted += static_cast<int64_t>(random() % static_cast<uint64_t>(revision - compacted + 1));
    for (; !model.empty() && model.front().first <= compacted; model.pop_front())
      bytes -= model.front().second;
    records.OnCompacted(compacted);
    ObsoleteRecords restarted;
    ASSERT_TRUE(restarted.Decode(records.Encode()));
    if (round % 2 == 0) records = restarted;

    ASSERT_GE(SumOf(records).count, model.size());
    ASSERT_GE(SumOf(records).bytes, bytes);
    ASSERT_LE(SumOf(records).bytes, bytes + (bytes / 8) + kRecordBytesMax + ObsoleteRecords::kGroupBytesMin);
  }
}

TEST(ObsoleteRecords, ACompactionAtADeleteLeavesOnlyItsTombstones) {
  for (const bool is_restarted : {false, true}) {
    ObsoleteRecords records;
    for (const int64_t revision : {7, 8}) {
      for (int key = 0; key < 1000; ++key) {
        records.Add(revision, 100'000);
        records.Add(revision + 1, 20);
      }
    }
    ASSERT_TRUE(!is_restarted || records.Decode(records.Encode()));

    records.OnCompacted(8);

    EXPECT_EQ(SumOf(records), (RecordTotals{1000, 20'000}));
  }
}

TEST(ObsoleteRecords, ALongHistoryHasAShortEncoding) {
  ObsoleteRecords records;
  for (int64_t revision = 1; revision <= 3'000'000; ++revision) records.Add(revision, 5000);

  EXPECT_LT(records.Encode().size(), 1800U);
  EXPECT_EQ(SumOf(records), (RecordTotals{3'000'000, 15'000'000'000}));
}

TEST(ObsoleteRecords, AnUnknownHistoryEndsWithItsCompaction) {
  ObsoleteRecords records;
  records.AddUnknown(10);
  records.Add(11, 100);

  records.OnCompacted(9);
  EXPECT_FALSE(records.Sum().has_value());
  records.OnCompacted(10);
  EXPECT_EQ(SumOf(records), (RecordTotals{1, 100}));
}

TEST(ObsoleteRecords, PostponedRecordsOutliveAnEarlierCompaction) {
  ObsoleteRecords records;
  records.Add(3, 100);
  records.Postpone(8);

  records.OnCompacted(7);
  EXPECT_EQ(SumOf(records).count, 1U);
  records.OnCompacted(8);
  EXPECT_EQ(SumOf(records).count, 0U);
}

TEST(ObsoleteRecords, MalformedBytesChangeNothing) {
  ObsoleteRecords records;
  records.Add(3, 100);

  EXPECT_FALSE(records.Decode("\x01\x02"));
  EXPECT_FALSE(records.Decode("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x01\x01"));
  EXPECT_EQ(SumOf(records), (RecordTotals{1, 100}));
}

}  // namespace
}  // namespace keyway::mvcc
