// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/log/log_retention.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

#include "kernel/replica/log/log_recovery.h"
#include "kernel/replica/testing/replica_test_util.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

// A log of 10,000 entries, each of which counts for 1 MiB of its disk.
class LongLog : public testing::Test {
 protected:
  static constexpr uint64_t kLast = 10'000, kMiB = 1 << 20;

  static CoreConfig MakeConfig() {
    CoreConfig config;
    config.policy.log_retention_bytes = 4000 * kMiB;
    return config;
  }
  // The term changes after the first entry, before the last one, and twice in a row.
  static uint64_t GetTerm(uint64_t index) {
    uint64_t term = 1;
    for (const uint64_t first : {102, 3000, 3001, 7777, 10'000}) term += index >= first ? 2 : 0;
    return term;
  }
  LongLog() {
    free_bytes = 100'000 * kMiB;
    entries_read = 0;
    member_.log.base_index = 100;
    member_.log.base_term = 1;
    for (uint64_t index = 101; index <= kLast; ++index) {
      member_.log.entries.push_back(
          {index, GetTerm(index), raft::EntryKind::kNormal, kw_crc32c(0, "x", 1), SharedBytes::Copy("x")});
    }
    read = table_.read;
    table_.read = [](kw_plugin* plugin, uint64_t begin, uint64_t end, uint64_t bytes_max, kw_log_batch** out,
                     kw_error* error) {
      entries_read += end - begin;
      return read(plugin, begin, end, bytes_max, out, error);
    };
    table_.usage = [](kw_plugin*, uint64_t bytes_max, kw_log_usage* out, kw_error*) -> int32_t {
      out->disk_bytes = (kLast - 100) * kMiB;
      out->free_bytes = free_bytes;
      out->first_within = kLast + 1 - (std::min(bytes_max, out->disk_bytes) / kMiB);
      return KW_OK;
    };
  }
  // Returns the choice once the log has been measured.
  uint64_t Choose(uint64_t needed) {
    retention_.ChooseFirstKept(kLast, needed);
    member_.lanes.Run();
    return retention_.ChooseFirstKept(kLast, needed);
  }

  static inline uint64_t free_bytes = 0, entries_read = 0;
  static inline decltype(kw_log_store::read) read = nullptr;
  TestMember member_{1, MakeConfig()};
  kw_log_store table_ = *member_.log.plugin().table;
  LogLane lane_{&member_.self, member_.raft, {member_.log.plugin().plugin, &table_}, &member_.lanes};
  LogRetention retention_{&member_.self, &lane_};
};

TEST_F(LongLog, IsRetainedWithinTheBudget) {
  EXPECT_EQ(Choose(7000), 7000U);
  EXPECT_FALSE(retention_.is_exhausted());
  EXPECT_EQ(Choose(5000), 6001U);
  EXPECT_TRUE(retention_.is_exhausted());
  EXPECT_EQ(Choose(0), kLast);
  EXPECT_FALSE(retention_.is_active());
}

TEST_F(LongLog, IsNotRetainedBeyondTheCostOfASnapshot) {
  const uint64_t useful_bytes = EstimateUsefulLogBytes(32'000 * kMiB);
  retention_.ChooseFirstKept(kLast, 7000, useful_bytes);
  member_.lanes.Run();

  EXPECT_EQ(retention_.ChooseFirstKept(kLast, 7000, useful_bytes), 9001U);
  EXPECT_EQ(EstimateUsefulLogBytes(5 * kMiB), kLogBytesKept);
}

TEST_F(LongLog, TakesAtMostHalfOfWhatTheDiskCanSpare) {
  CoreConfig config;
  config.policy.log_retention_bytes = UINT64_MAX;
  const TestMember unlimited(1, config);
  LogRetention retention(&unlimited.self, &lane_);
  free_bytes = kLogDiskReserveBytes + (100 * kMiB);

  retention.ChooseFirstKept(kLast, 101);
  member_.lanes.Run();

  EXPECT_EQ(retention.ChooseFirstKept(kLast, 101), 5001U);
}

TEST_F(LongLog, IsNotRetainedIfItsDiskCannotBeMeasured) {
  table_.usage = [](kw_plugin*, uint64_t, kw_log_usage*, kw_error*) -> int32_t { return KW_INTERNAL; };
  EXPECT_EQ(Choose(7000), kLast);
  table_.usage = nullptr;
  EXPECT_EQ(Choose(7000), kLast);
}

TEST_F(LongLog, StartReadsOnlyItsEndAndKnowsEveryTerm) {
  LogRecovery recovery(&member_.self, &member_.engine, lane_.log());
  MetaTable meta;
  raft::InitialState initial;
  std::string error;
  ASSERT_TRUE(recovery.Open(&meta, &error)) << error;
  ASSERT_TRUE(recovery.Read(kLast - 5, &initial, &error)) << error;
  EXPECT_LT(entries_read, 200U);

  initial.applied = kLast - 5;
  initial.hard_state.term = GetTerm(kLast);
  raft::Raft raft({.id = 1}, std::move(initial));
  EXPECT_EQ(raft.first_index(), 101U);
  for (uint64_t index = 100; index <= kLast; ++index) ASSERT_EQ(raft.TermAt(index), GetTerm(index)) << index;
  raft.TruncatePrefix(3000);
  for (uint64_t index = 3000; index <= kLast; ++index) ASSERT_EQ(raft.TermAt(index), GetTerm(index)) << index;
}

}  // namespace
}  // namespace keyway::core
