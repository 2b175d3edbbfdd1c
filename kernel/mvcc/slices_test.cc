// SPDX-License-Identifier: Apache-2.0
//
// No request takes the thread for longer than its slice, and none is kept from its end by others. Work is
// counted, not timed: keys changed or visited by a step.
#include <gtest/gtest.h>

#include <functional>
#include <thread>
#include <utility>

#include "kernel/mvcc/range_reader.h"
#include "kernel/mvcc/revoke_run.h"
#include "kernel/mvcc/testing/test_support.h"
#include "kernel/mvcc/txn_run.h"
#include "kernel/mvcc/txn_visits.h"

namespace keyway::mvcc {
namespace {

constexpr size_t kKeys = 10'000;
constexpr size_t kSlice = 100;

std::string KeyOf(size_t i) {
  std::string number = std::to_string(i);
  return "k" + std::string(6 - number.size(), '0') + number;
}

class SlicesTest : public testing::Test {
 protected:
  explicit SlicesTest(Options options = {}) : mvcc_(std::make_unique<Mvcc>(options, &leases_)) {}

  void Put(const std::string& key, const std::string& value, int64_t lease = 0) {
    TxnBuilder builder;
    builder.Put(key, value, 0, lease);
    TxnRun run(mvcc_.get(), builder.txn(), nullptr);
    ASSERT_EQ(run.Step(1), Progress::kDone);
    ASSERT_TRUE(run.outcome().ok());
    Store();
  }
  void Fill(size_t count, int64_t lease = 0) {
    for (size_t i = 0; i < count; ++i) Put(KeyOf(i), "v", lease);
  }
  // All that is known goes to the engine, and may leave memory.
  void Store() {
    for (const Change& change : TakeChanges(mvcc_.get())) {
      engine_.records[change.revision] = std::string(change.record.view());
    }
    mvcc_->OnStored(mvcc_->revision());
    while (mvcc_->DropStored(1000)) {
    }
  }
  int64_t Count() {
    const std::string zero = AllKeys();
    ReplyPtr reply(Reply::New());
    kw_range range{.key = ToSlice(zero), .end = ToSlice(zero), .flags = KW_RANGE_COUNT_ONLY};
    RangeReader reader(mvcc_.get(), range, reply.get());
    while (reader.Step(1000) != Progress::kDone) {
    }
    return reply->results[0].count;
  }

  FakeLeases leases_;
  FakeEngine engine_;
  std::unique_ptr<Mvcc> mvcc_;
};

TEST_F(SlicesTest, ASortedReadOfOneKeyDoesNotHoldOnToAllOthers) {
  Fill(kKeys);
  const std::string zero = AllKeys();
  for (const int flags : {0, int{KW_RANGE_KEYS_ONLY}}) {
    ReplyPtr reply(Reply::New());
    kw_range range{.key = ToSlice(zero), .end = ToSlice(zero), .limit = 2};
    range.sort_target = KW_SORT_CREATE;
    range.sort_order = KW_ORDER_DESCEND;
    range.flags = static_cast<uint8_t>(flags);
    RangeReader reader(mvcc_.get(), range, reply.get());

    size_t steps = 0;
    for (; reader.Step(kSlice) != Progress::kDone; ++steps) ASSERT_LT(reply->bytes(), 1000u);

    EXPECT_GE(steps, kKeys / kSlice - 1);
    ASSERT_EQ(reply->results[0].record_count, 2u);
    EXPECT_EQ(RecordKey(ToView(reply->results[0].records[0])), KeyOf(kKeys - 1));
    EXPECT_EQ(RecordKey(ToView(reply->results[0].records[1])), KeyOf(kKeys - 2));
    EXPECT_EQ(reply->results[0].count, static_cast<int64_t>(kKeys));
  }
}

TEST_F(SlicesTest, ADeleteOfAllKeysLetsReadsGoOn) {
  Fill(kKeys);
  const int64_t before = mvcc_->revision();
  TxnBuilder builder;
  builder.Delete(AllKeys(), AllKeys());
  ReplyPtr reply(Reply::New());
  TxnRun run(mvcc_.get(), builder.txn(), reply.get());

  size_t steps = 1;
  for (; run.Step(kSlice) != Progress::kDone; ++steps) {
    std::vector<Change> changes;
    EXPECT_FALSE(mvcc_->TakeChanges(kSlice, AppendTo(&changes)));
    EXPECT_LE(changes.size(), kSlice);
    ASSERT_EQ(mvcc_->revision(), before);
    if (steps % 10 == 0) {
      ASSERT_EQ(Count(), int64_t{kKeys});
    }
    kw_range range{.key = ToSlice("k000000")};
    ReplyPtr read(Reply::New());
    RangeReader reader(mvcc_.get(), range, read.get());
    const Progress progress = reader.Step(1);
    if (progress == Progress::kBlocked) {
      reader.Resume(engine_.Read(reader.missing()));
      ASSERT_EQ(reader.Step(1), Progress::kDone);
    }
    ASSERT_EQ(read->results[0].record_count, 1u);
    ASSERT_EQ(read->revision, before);
  }

  EXPECT_GE(steps, kKeys / kSlice);
  EXPECT_EQ(mvcc_->revision(), before + 1);
  EXPECT_EQ(reply->results[0].count, int64_t{kKeys});
  EXPECT_EQ(Count(), 0);
}

TEST_F(SlicesTest, AWriteThatReadsAllKeysKeepsNoOtherWriteWaiting) {
  Fill(kKeys);
  TxnBuilder builder;
  builder.Put("a", "").Range(AllKeys(), AllKeys()).Put("b", "");
  const kw_txn txn = builder.txn();
  ReplyPtr reply(Reply::New());
  {
    TxnRun run(mvcc_.get(), txn, reply.get());
    ASSERT_EQ(run.Step(kSlice), Progress::kDone);
    LateRanges late(mvcc_.get(), run.TakeLate(), reply.get());
    Put("c", "");

    size_t steps = 1;
    for (; late.Step(kSlice) != Progress::kDone; ++steps) {
      if (!late.missing().empty()) late.Resume(engine_.Read(late.missing()));
    }

    EXPECT_GE(steps, kKeys / kSlice);
  }
  const std::vector<std::string> keys = KeysOf(reply->results[1]);
  ASSERT_EQ(keys.size(), kKeys + 1);
  EXPECT_EQ(keys[0], "a");
  EXPECT_EQ(keys[1], KeyOf(0));
}

TEST_F(SlicesTest, ACompareOverAllKeysStopsAfterItsSlice) {
  Fill(kKeys);
  TxnBuilder builder;
  builder.If(AllKeys(), KW_CMP_VERSION, KW_CMP_EQUAL, 1, AllKeys()).Put("yes", "").Else().Put("no", "");
  const kw_txn txn = builder.txn();
  TxnRun run(mvcc_.get(), txn, nullptr);

  size_t steps = 1;
  while (run.Step(kSlice) != Progress::kDone) ++steps;

  EXPECT_GE(steps, kKeys / kSlice);
  EXPECT_NE(mvcc_->FindRecord("yes", {mvcc_->revision(), 0}).size(), 0u);
}

TEST_F(SlicesTest, ALeaseAndItsKeysAreReadUntilTheLastKeyIsDeleted) {
  leases_.leases.insert(7);
  Fill(kKeys / 10, 7);
  const int64_t before = mvcc_->revision();
  RevokeRun run(mvcc_.get(), 7);

  size_t steps = 1;
  for (; run.Step(kSlice) != Progress::kDone; ++steps) {
    if (mvcc_->revision() > before) continue;
    ASSERT_TRUE(leases_.Exists(7));
    ASSERT_EQ(leases_.ListIndexed().size(), kKeys / 10 - steps * kSlice);
    ASSERT_EQ(Count(), int64_t{kKeys / 10});
  }

  EXPECT_GE(steps, kKeys / 10 / kSlice);
  EXPECT_EQ(mvcc_->revision(), before + 1);
  EXPECT_FALSE(leases_.Exists(7));
  EXPECT_TRUE(leases_.attached.empty());
  EXPECT_EQ(Count(), 0);
  EXPECT_FALSE(RevokeRun(mvcc_.get(), 7).found());
}

class UncachedSlicesTest : public SlicesTest {
 protected:
  UncachedSlicesTest() : SlicesTest({.cache_bytes = 0, .recent_bytes = 0}) {}
};

// A read-only txn larger than the cache never ended: what it had read was gone when the rest came.
TEST_F(UncachedSlicesTest, ReadTxnOverMoreThanTheCacheEndsBesideWrites) {
  Fill(1000);
  const int64_t before = mvcc_->revision();
  TxnBuilder builder;
  builder.IfValue("k", KW_CMP_EQUAL, "v", "l").Range("k", "l").Range("k000000");
  ReplyPtr reply(Reply::New());
  const kw_txn txn = builder.txn();
  ReadTxnRun run(mvcc_.get(), txn, reply.get());

  int reads = 0;
  for (Progress progress; (progress = run.Step(kSlice)) != Progress::kDone;) {
    if (progress == Progress::kBlocked) {
      ASSERT_LT(++reads, 30);
      ASSERT_LE(run.missing().size(), kSlice + 1);
      std::vector<SharedBytes> records = engine_.Read(run.missing());
      Put("k000999", "changed");
      run.Resume(std::move(records));
    } else {
      Put("k000999", "changed");
    }
  }

  ASSERT_TRUE(run.outcome().ok());
  EXPECT_EQ(reply->succeeded, 1u);
  EXPECT_EQ(reply->revision, before);
  EXPECT_EQ(reply->results[0].record_count, 1000u);
  EXPECT_EQ(ToPairs(reply->results[0]).back().value, "v");
}

// The engine is read some megabytes at a time.
TEST_F(UncachedSlicesTest, RecordsMayComeInParts) {
  Fill(300);
  TxnBuilder builder;
  builder.IfValue("k", KW_CMP_EQUAL, "v", "l").Range("k", "l").Range("k000007").Range("k000008");
  const kw_txn txn = builder.txn();
  const auto run = [this](auto* reader) {
    for (Progress progress; (progress = reader->Step(kSlice)) != Progress::kDone;) {
      if (progress != Progress::kBlocked) continue;
      std::vector<SharedBytes> records = engine_.Read(reader->missing());
      records.resize((records.size() + 2) / 3);
      reader->Resume(std::move(records));
    }
    ASSERT_TRUE(reader->outcome().ok());
  };
  const auto expect_all = [](const kw_op_result& result) {
    ASSERT_EQ(result.record_count, 300u);
    for (size_t i = 0; i < 300; ++i) ASSERT_EQ(ToPairs(result)[i].key, KeyOf(i));
  };

  ReplyPtr txn_reply(Reply::New());
  ReadTxnRun txn_run(mvcc_.get(), txn, txn_reply.get());
  run(&txn_run);
  expect_all(txn_reply->results[0]);
  EXPECT_EQ(ToPairs(txn_reply->results[2])[0].key, KeyOf(8));

  for (const uint8_t target : {KW_SORT_KEY, KW_SORT_VALUE, KW_SORT_CREATE}) {
    kw_range range{
        .key = ToSlice("k"), .end = ToSlice("l"), .sort_target = target, .sort_order = KW_ORDER_ASCEND};
    ReplyPtr reply(Reply::New());
    RangeReader reader(mvcc_.get(), range, reply.get());
    run(&reader);
    expect_all(reply->results[0]);
    size_t bytes = 0;
    for (const SharedBytes& record : reply->held) bytes += record.size();
    EXPECT_EQ(reply->record_bytes, bytes);
  }
}

// What others read evicted what a transaction of the log had been given, again and again.
TEST_F(UncachedSlicesTest, WriteTxnOverMoreThanTheCacheEndsBesideReads) {
  Fill(1000);
  TxnBuilder builder;
  builder.IfValue("k", KW_CMP_EQUAL, "v", "l").Delete("k", "l", KW_DELETE_PREV_KV);
  ReplyPtr reply(Reply::New());
  const kw_txn txn = builder.txn();
  TxnRun run(mvcc_.get(), txn, reply.get());

  int reads = 0;
  for (Progress progress; (progress = run.Step(kSlice)) != Progress::kDone;) {
    kw_range range{.key = ToSlice("k000500")};
    ReplyPtr other(Reply::New());
    RangeReader reader(mvcc_.get(), range, other.get());
    ASSERT_EQ(reader.Step(1), Progress::kBlocked);
    reader.Resume(engine_.Read(reader.missing()));
    ASSERT_EQ(reader.Step(1), Progress::kDone);
    if (progress != Progress::kBlocked) continue;
    ASSERT_LT(++reads, 30);
    run.Resume(engine_.Read(run.missing()));
  }

  EXPECT_EQ(reply->results[0].record_count, 1000u);
  for (const Change& change : TakeChanges(mvcc_.get())) {
    ASSERT_NE(change.prev_revision.main, 0);
  }
}

TEST_F(UncachedSlicesTest, AReplyAboveItsBoundIsAbandonedAndTheChangesAreTheSame) {
  constexpr size_t kCount = 20, kValueBytes = 1000;
  const auto for_each_key = [](auto add) {
    return [add](TxnBuilder* builder) {
      for (size_t i = 0; i < kCount; ++i) add(builder, KeyOf(i));
    };
  };
  const std::vector<std::function<void(TxnBuilder*)>> requests = {
      [](TxnBuilder* to) { to->Delete("k", "l", KW_DELETE_PREV_KV); },
      [](TxnBuilder* to) {
        to->Delete("k", KeyOf(4), KW_DELETE_PREV_KV).Nested(Txn().Delete(KeyOf(4), "l", KW_DELETE_PREV_KV));
      },
      for_each_key([](TxnBuilder* to, const std::string& key) { to->Delete(key, {}, KW_DELETE_PREV_KV); }),
      for_each_key([](TxnBuilder* to, const std::string& key) { to->Put(key, "", KW_PUT_PREV_KV).Delete(key); }),
      for_each_key([](TxnBuilder* to, const std::string& key) { to->Range(key).Delete(key); }),
  };
  for (size_t kind = 0; kind < requests.size(); ++kind) {
    for (const size_t values_max : {kCount / 2, kCount * 2}) {
      SCOPED_TRACE(testing::Message() << "request " << kind << " with room for " << values_max);
      for (size_t i = 0; i < kCount; ++i) Put(KeyOf(i), std::string(kValueBytes, 'v'));
      const int64_t revision = mvcc_->revision();
      TxnBuilder builder;
      requests[kind](&builder);
      const ReplyPtr reply(Reply::New());
      TxnRun run(mvcc_.get(), builder.txn(), reply.get(), values_max * kValueBytes);

      for (Progress progress = Progress::kMore; progress != Progress::kDone; progress = run.Step(3)) {
        if (progress == Progress::kBlocked) run.Resume(engine_.Read(run.missing()));
      }

      EXPECT_TRUE(run.outcome().ok());
      EXPECT_EQ(run.is_reply_abandoned(), values_max < kCount);
      EXPECT_LE(reply->held.size(), values_max);
      EXPECT_EQ(reply->held.size() == kCount, !run.is_reply_abandoned());
      EXPECT_EQ(mvcc_->revision(), revision + 1);
      EXPECT_EQ(mvcc_->key_count(), 0U);
    }
  }
}

// Every member read the ranges of every transaction, though only one had to answer.
TEST_F(UncachedSlicesTest, WithoutAReplyNothingIsReadButWhatDecides) {
  Fill(1000);
  TxnBuilder builder;
  builder.Range("k", "l").Delete("k", "k0005", KW_DELETE_PREV_KV).Put("k000500", "x", KW_PUT_PREV_KV);
  TxnRun run(mvcc_.get(), builder.txn(), nullptr);
  EXPECT_EQ(run.Step(10 * kKeys), Progress::kDone);
  EXPECT_TRUE(run.outcome().ok());

  TxnBuilder keeps;
  keeps.Put("k000999", "", KW_PUT_IGNORE_VALUE);
  TxnRun deciding(mvcc_.get(), keeps.txn(), nullptr);
  EXPECT_EQ(deciding.Step(1), Progress::kBlocked);
}

// 128 single keys that are not in memory were 128 reads, one after the other.
TEST_F(UncachedSlicesTest, SingleKeysOfATxnAreReadTogether) {
  Fill(100);
  TxnBuilder builder;
  for (size_t i = 0; i < 25; ++i) builder.IfValue(KeyOf(i), KW_CMP_EQUAL, "v");
  for (size_t i = 25; i < 50; ++i) builder.Range(KeyOf(i));
  for (size_t i = 50; i < 75; ++i) builder.Put(KeyOf(i), "w", KW_PUT_PREV_KV);
  for (size_t i = 75; i < 100; ++i) builder.Delete(KeyOf(i), {}, KW_DELETE_PREV_KV);
  ReplyPtr reply(Reply::New());
  const kw_txn txn = builder.txn();
  TxnRun run(mvcc_.get(), txn, reply.get());

  int reads = 0;
  while (run.Step(1000) == Progress::kBlocked) {
    ++reads;
    run.Resume(engine_.Read(run.missing()));
  }

  EXPECT_EQ(reads, 2);  // What the compares need, and what the branch does.
  EXPECT_EQ(reply->succeeded, 1u);
  EXPECT_EQ(ToPairs(reply->results[0])[0].value, "v");
  EXPECT_EQ(ToPairs(reply->results[49])[0].value, "v");
  EXPECT_EQ(ToPairs(reply->results[74])[0].value, "v");
}

// 128 deletes of 300,000 keys that were deleted already held all writes for seconds.
TEST_F(SlicesTest, DeletesCountAsVisitsWhereTheyOverlap) {
  Fill(100);
  const auto visits_of = [this](const std::vector<std::pair<std::string, std::string>>& ranges) {
    TxnBuilder builder;
    for (const auto& [key, end] : ranges) builder.Delete(key, end);
    const kw_txn txn = builder.txn();
    TxnVisits visits(txn);
    EXPECT_FALSE(visits.Step(*mvcc_, 1000));
    return visits.count();
  };
  const std::string open(1, '\0');

  EXPECT_EQ(visits_of({{"k00005", "l"}, {"k", "k00005"}}), 0u);
  EXPECT_EQ(visits_of({{"k", "l"}, {"k", "l"}, {"k", "l"}}), 200u);
  EXPECT_EQ(visits_of({{"k00003", open}, {"k", "k00005"}}), 20u);
  EXPECT_EQ(visits_of({{"k", open}, {"k00001", "k00002"}, {"k00009", open}}), 20u);
}

TEST_F(SlicesTest, KeysThatATxnVisitsAreCountedInSlices) {
  Fill(100);
  TxnBuilder builder;
  for (int i = 0; i < 4; ++i) builder.Range("k", "l");
  builder.If("k", KW_CMP_MOD, KW_CMP_GREATER, 0, "l").Nested(TxnBuilder().Else().Range("k00005", "l"));
  builder.Range("k000001").Range("l", "m").Delete("k", "l");
  const kw_txn txn = builder.txn();
  TxnVisits visits(txn);
  EXPECT_EQ(visits.range_count(), 4u + 1 + 1 + 1);

  size_t steps = 1;
  while (visits.Step(*mvcc_, 7)) {
    ASSERT_LE(visits.count(), steps * 7);
    ++steps;
  }

  EXPECT_EQ(visits.count(), 4u * 100 + 100 + 50);
  EXPECT_GE(steps, visits.count() / 7);
}

TEST_F(SlicesTest, ARestoredStoreIsGivenUpOnAnotherThread) {
  leases_.leases.insert(7);
  Fill(1000, 7);
  leases_.attached.clear();
  auto restored = std::make_unique<Mvcc>(Options(), &leases_);
  for (const auto& [revision, record] : engine_.records) restored->RestoreRecord(revision, record);
  restored->FinishRestore(mvcc_->revision(), 0, true);
  EXPECT_EQ(leases_.ListIndexed().size(), 1000u);

  ReplyPtr reply(Reply::New());
  RangeReader reader(mvcc_.get(), {.key = ToSlice("k000001")}, reply.get());
  ASSERT_EQ(reader.Step(1), Progress::kDone);
  std::thread([old = std::exchange(mvcc_, std::move(restored))]() mutable { old.reset(); }).join();
  EXPECT_EQ(ToPairs(reply->results[0])[0].value, "v");
  EXPECT_EQ(Count(), 1000);
}

}  // namespace
}  // namespace keyway::mvcc
