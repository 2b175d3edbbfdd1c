// SPDX-License-Identifier: Apache-2.0
//
// Concurrent reads of keys whose records are only in the engine.
#include "kernel/service/read/reads.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <deque>
#include <iterator>
#include <set>
#include <string>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

class CacheMissTest : public testing::Test {
 protected:
  ~CacheMissTest() override { member_.service.EndAll(); }

  // Starts the member from a store with `count` keys, of which the first has a value of `first_bytes`.
  void StartCold(size_t count, size_t first_bytes = 1) {
    TestMember writer;
    for (size_t i = 0; i < count; ++i) {
      writer.Put(keys_.emplace_back("k" + std::to_string(i)), std::string(i == 0 ? first_bytes : 1, 'v'));
    }
    writer.engine.Write(std::exchange(writer.state.changes, {}), [] {});
    writer.lanes.Run();
    State& state = member_.state;
    member_.store.tables[kTableRevisions] = writer.store.tables[kTableRevisions];
    for (const auto& [key, value] : member_.store.tables[kTableRevisions]) {
      KW_CHECK(state.Restore(kTableRevisions, key, value, &state.members, &state.users));
    }
    state.mvcc->FinishRestore(writer.state.mvcc->revision(), 0, true);
    member_.Lead();
  }

  // Submits a read of each key, and gives them one turn without running the lanes.
  void BeginReads() {
    for (const std::string& key : keys_) {
      ranges_.emplace_back(key).get()->flags = KW_REQ_SERIALIZABLE;
      member_.service.Submit(ranges_.back().get());
    }
    member_.service.reads.Run(member_.self.config.steps.read_keys_per_turn);
  }

  void ExpectRecordsFrom(size_t first) {
    for (size_t i = first; i < keys_.size(); ++i) {
      ASSERT_TRUE(ranges_[i].is_ok()) << keys_[i];
      ASSERT_EQ(ranges_[i].found(), 1U);
      EXPECT_EQ(mvcc::RecordKey(ToView(ranges_[i].reply->results[0].records[0])), keys_[i]);
    }
  }

  // Submits a list of all keys, and gives it one turn without running the lanes.
  const AskedRange& BeginList() {
    AskedRange& list = ranges_.emplace_back("k");
    list.request.range.end = ToSlice("l");
    list.request.range.limit = 1000;
    list.get()->flags = KW_REQ_SERIALIZABLE;
    member_.service.Submit(list.get());
    member_.service.reads.Run(member_.self.config.steps.read_keys_per_turn);
    return list;
  }

  void ExpectAllKeysInOrder(const AskedRange& list) {
    ASSERT_TRUE(list.is_ok());
    ASSERT_EQ(list.found(), keys_.size());
    const kw_slice* record = list.reply->results[0].records;
    for (const std::string& key : std::set<std::string>(keys_.begin(), keys_.end())) {
      EXPECT_EQ(mvcc::RecordKey(ToView(*record++)), key);
    }
  }

  std::deque<std::string> keys_;
  std::deque<AskedRange> ranges_;
  ServingMember member_;
};

TEST_F(CacheMissTest, HundredsOfMissesTakeOneTurnAndFewJobs) {
  StartCold(300);

  BeginReads();
  EXPECT_EQ(member_.lanes.waiting(), 10U);
  member_.lanes.Run();
  member_.service.reads.Run(member_.self.config.steps.read_keys_per_turn);

  ExpectRecordsFrom(0);
  EXPECT_EQ(member_.state.mvcc->cache().count(), 300U);
}

TEST_F(CacheMissTest, ALoneMissDoesNotWaitForOthers) {
  StartCold(1);

  BeginReads();

  EXPECT_EQ(member_.lanes.waiting(), 1U);
  member_.Run();
  ExpectRecordsFrom(0);
}

TEST_F(CacheMissTest, ReadsBehindALargeRecordGetTheirOwnJobs) {
  StartCold(10, /*first_bytes=*/kReadBytes);

  BeginReads();
  member_.lanes.Run();
  member_.service.reads.Run(1000);

  EXPECT_TRUE(ranges_[0].is_ok());
  EXPECT_EQ(member_.lanes.waiting(), 9U);
  member_.Run();
  ExpectRecordsFrom(0);
}

TEST_F(CacheMissTest, ADamagedRecordFailsOnlyItsOwnRead) {
  StartCold(20);
  member_.store.tables[kTableRevisions].begin()->second[2] ^= 1;

  BeginReads();
  member_.Run();

  EXPECT_EQ(ranges_[0].outcome, Failure(KW_DETAIL_CORRUPT));
  EXPECT_FALSE(member_.damage.what().empty());
  ExpectRecordsFrom(1);
}

TEST_F(CacheMissTest, OnlyALoneListGetsTwoJobsAndTheyMayEndInAnyOrder) {
  StartCold(201);

  const AskedRange& first = BeginList();
  EXPECT_EQ(member_.lanes.waiting(), 2U);
  const AskedRange& second = BeginList();
  EXPECT_EQ(member_.lanes.waiting(), 3U);
  while (member_.lanes.waiting() != 0) member_.lanes.RunLast();
  member_.Run();

  ExpectAllKeysInOrder(first);
  ExpectAllKeysInOrder(second);
}

TEST_F(CacheMissTest, AListWhoseFirstHalfIsTooLargeContinuesWithOneJob) {
  StartCold(201, /*first_bytes=*/kReadBytes);

  const AskedRange& list = BeginList();
  member_.lanes.Run();
  member_.service.reads.Run(member_.self.config.steps.read_keys_per_turn);
  EXPECT_EQ(member_.lanes.waiting(), 1U);
  member_.Run();

  ExpectAllKeysInOrder(list);
}

TEST_F(CacheMissTest, ADamagedRecordInTheSecondHalfFailsTheList) {
  StartCold(201);
  std::next(member_.store.tables[kTableRevisions].begin(), 99)->second[2] ^= 1;

  const AskedRange& list = BeginList();
  member_.Run();

  EXPECT_EQ(list.outcome, Failure(KW_DETAIL_CORRUPT));
}

TEST_F(CacheMissTest, AWriteDuringTheMissIsNotHiddenByTheOldRecord) {
  StartCold(2);
  BeginReads();

  member_.Put(keys_[0], "new");
  member_.Run();
  BeginReads();

  ExpectRecordsFrom(0);
  ASSERT_TRUE(ranges_[2].is_ok());
  mvcc::RecordFields fields;
  ASSERT_TRUE(mvcc::DecodeRecord(ToView(ranges_[2].reply->results[0].records[0]), &fields));
  EXPECT_EQ(fields.value, "new");
}

}  // namespace
}  // namespace keyway::core
