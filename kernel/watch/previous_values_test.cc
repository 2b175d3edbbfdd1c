// SPDX-License-Identifier: Apache-2.0
//
// The bound on the previous records that the hub reads from the engine.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "kernel/watch/testing/watch_test_util.h"
#include "kernel/watch/watch_hub.h"

namespace keyway::watch {
namespace {

// The parameter says whether the changes have left the memory.
class PreviousValuesTest : public testing::TestWithParam<bool> {
 protected:
  static constexpr size_t kValueBytes = 1000, kValuesMax = 10, kKeysPerPrefix = 8;
  static constexpr int64_t kFirstDelete = 3;

  PreviousValuesTest() {
    hub_.set_prev_bytes_max(kValuesMax * kValueBytes);
    std::vector<Write> puts;
    // The prefixes alternate, so no range is complete before the others.
    for (size_t number = 0; number < kKeysPerPrefix; ++number) {
      for (const char* prefix : {"a", "b", "c", "d"}) {
        puts.push_back({prefix + std::to_string(number), std::string(kValueBytes, 'v')});
        deletes_.push_back({puts.back().key, std::nullopt});
      }
    }
    Apply(puts);
  }
  void Apply(const std::vector<Write>& writes) {
    store_.Apply(writes);
    if (GetParam()) store_.Forget(store_.revision + 1);
    hub_.Publish(store_.revision);
  }
  void Open(uint64_t id, const std::string& key, const std::string& end, uint32_t flags = KW_WATCH_PREV_KV) {
    OpenWatch(&hub_, id, {.key = key, .end = end, .start = kFirstDelete, .flags = flags}, receiver_);
  }
  // Serves the hub's reads, one record at a time. A slice from the history must never take much more than the bound.
  void Settle() {
    size_t slice_values = 0;
    for (int round = 0; round < 2000; ++round) {
      hub_.Step(100);
      if (const auto read = hub_.NextHistoryRead()) {
        int64_t reached = 0;
        std::vector<mvcc::Change> changes = store_.ReadHistory(*read, &reached);
        slice_values = 0;
        hub_.OnHistory(std::move(changes), reached);
      }
      if (const std::vector<mvcc::Revision> reads = hub_.NextPrevReads(); !reads.empty()) {
        ASSERT_TRUE(!GetParam() || ++slice_values <= kValuesMax);
        hub_.OnPrevRecords({store_.RecordAt(reads[0])});
      }
      hub_.Flush(1, 2, 3);
    }
    for (const ReceivedBatch& batch : std::exchange(receiver_.batches, {})) {
      if (batch.kind == KW_WATCH_CANCELED) compacted_at_[batch.watch] = batch.compact_revision;
      events_[batch.watch] += batch.events.size();
      values_[batch.watch] +=
          std::ranges::count_if(batch.events, [](const auto& one) { return one.prev.has_value(); });
    }
  }

  FakeStore store_;
  WatchHub hub_{&store_, 1};
  Receiver receiver_;
  std::vector<Write> deletes_;
  std::map<uint64_t, size_t> events_, values_;
  std::map<uint64_t, int64_t> compacted_at_;
};

TEST_P(PreviousValuesTest, OnlyAWatchThatCannotFitAloneIsCanceled) {
  Open(1, "a", "b");
  Open(2, "b", "c");
  Open(3, "a", "z");
  Open(4, "c", "e");
  Open(5, "a", "z", 0);

  Apply(deletes_);
  Settle();

  EXPECT_EQ(compacted_at_, (std::map<uint64_t, int64_t>{{3, kFirstDelete + 1}, {4, kFirstDelete + 1}}));
  EXPECT_EQ(hub_.TakeOversizedRevisions(), (std::map<int64_t, size_t>{{kFirstDelete, 2}}));
  EXPECT_EQ(values_[1], kKeysPerPrefix);
  EXPECT_EQ(values_[2], kKeysPerPrefix);
  EXPECT_EQ(events_[3] + events_[4], 0U);
  EXPECT_EQ(events_[5], deletes_.size());
}

TEST_P(PreviousValuesTest, AWatchWaitsForTheEndOfATemporaryBound) {
  hub_.set_prev_bytes_max(2 * kValueBytes);
  hub_.SetBoundTemporary(true);
  Open(1, "a", "b");
  Open(2, "a", "z");

  Apply(deletes_);
  Settle();
  EXPECT_TRUE(compacted_at_.empty());
  EXPECT_FALSE(hub_.is_due());

  hub_.set_prev_bytes_max(kValuesMax * kValueBytes);
  hub_.SetBoundTemporary(false);
  Settle();
  EXPECT_EQ(values_[1], kKeysPerPrefix);
  EXPECT_EQ(compacted_at_, (std::map<uint64_t, int64_t>{{2, kFirstDelete + 1}}));
}

TEST_P(PreviousValuesTest, WatchesOfSingleKeysTakeTurns) {
  Apply(deletes_);
  for (size_t i = 0; i < deletes_.size(); ++i) Open(i + 1, deletes_[i].key, "");

  Settle();

  EXPECT_TRUE(compacted_at_.empty());
  for (size_t i = 0; i < deletes_.size(); ++i) EXPECT_EQ(values_[i + 1], 1U) << deletes_[i].key;
}

TEST_P(PreviousValuesTest, ManySmallRevisionsAreAllDelivered) {
  for (const Write& write : deletes_) Apply({write});
  Open(1, "a", "z");

  Settle();

  EXPECT_TRUE(compacted_at_.empty());
  EXPECT_EQ(values_[1], deletes_.size());
}

INSTANTIATE_TEST_SUITE_P(RecentOrHistory, PreviousValuesTest, testing::Bool());

}  // namespace
}  // namespace keyway::watch
