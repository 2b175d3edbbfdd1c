// SPDX-License-Identifier: Apache-2.0
//
// Random requests against Mvcc and against the model of mvcc_model.h, in random slices, with reads and other
// work between them. The engine is a map that gets changes late, loses what compaction deletes, and gives
// back what Mvcc says is missing; caches are tiny, so that happens often. Now and then all is dropped and
// restored from the engine.
#include "kernel/mvcc/testing/mvcc_model.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <random>
#include <utility>

#include "kernel/mvcc/range_reader.h"
#include "kernel/mvcc/revoke_run.h"
#include "kernel/mvcc/testing/test_support.h"
#include "kernel/mvcc/txn_run.h"
#include "tests/runner/run_mode.h"

namespace keyway::mvcc {
namespace {

RangeAnswer ToRangeAnswer(const kw_op_result& result) {
  return {ToPairs(result), result.count, (result.flags & KW_RESULT_MORE) != 0};
}

OpAnswer ToAnswer(const kw_op_result& result) {
  OpAnswer answer{.kind = result.kind};
  if (result.kind == KW_OP_RANGE) answer.range = ToRangeAnswer(result);
  if (result.kind == KW_OP_PUT || result.kind == KW_OP_DELETE) answer.prev = ToPairs(result);
  if (result.kind == KW_OP_DELETE) answer.deleted = result.count;
  if (result.kind == KW_OP_TXN) answer.succeeded = (result.flags & KW_RESULT_SUCCEEDED) != 0;
  for (size_t i = 0; i < result.nested_count; ++i) answer.nested.push_back(ToAnswer(result.nested[i]));
  return answer;
}

// Most runs have small nodes, so that their few keys make a tree of several levels.
Options WithFanout(Options options, uint32_t seed) {
  if (seed % 4 != 0) options.index_fanout = 4 + seed % 3;
  return options;
}

class Fuzz {
 public:
  Fuzz(uint32_t seed, Options options) : random_(seed), options_(WithFanout(options, seed)) {
    for (int64_t lease : {11, 12, 13}) leases_.leases.insert(lease);
    mvcc_ = std::make_unique<Mvcc>(options_, &leases_);
  }

  void Run(int steps) {
    for (int i = 0; i < steps && !testing::Test::HasFatalFailure(); ++i) Step();
    if (testing::Test::HasFatalFailure()) return;
    EXPECT_GT(late_total_, 0);
    FinishCompaction();
    Restore();
    CheckAll();
    EXPECT_EQ(leases_.errors, 0);
    EXPECT_GT(missing_total_, 0);
    EXPECT_GT(blocked_total_, 0);
    EXPECT_GT(failed_total_, 0);
    EXPECT_GT(ok_total_, failed_total_);
    EXPECT_GT(read_txns_total_, 0);
    EXPECT_GT(reads_within_total_, 0);
  }

 private:
  int Below(int bound) { return static_cast<int>(random_() % static_cast<uint32_t>(bound)); }
  bool OneIn(int bound) { return Below(bound) == 0; }

  void Step() {
    switch (Below(20)) {
      case 0:
        return Compact();
      case 1:
        return Expire();
      case 2:
        if (!OneIn(10)) return ReadTxn();
        if (OneIn(2)) FinishCompaction();
        return Restore();
      case 3:
      case 4:
      case 5:
        return ReadInSlices();
      case 6:
        return StoreSome();
      case 7:
        return CompactSome();
      case 8:
        return CheckHistory();
      case 9:
        if (OneIn(8)) CheckAll();
        if (OneIn(2)) ReadLate();
        return;
      default:
        return Apply();
    }
  }

  // ---- random requests ----

  std::string Key() {
    std::string key(1, static_cast<char>('a' + Below(12)));
    if (OneIn(4)) key += static_cast<char>('a' + Below(3));
    return key;
  }
  std::string End() {
    switch (Below(4)) {
      case 0:
        return "";
      case 1:
        return AllKeys();
      default:
        return Key();
    }
  }
  int64_t Bound() { return OneIn(6) ? 1 + Below(static_cast<int>(model_.revision)) : 0; }
  int64_t OldRevision() {
    if (OneIn(8)) return model_.revision + Below(3);
    if (OneIn(30)) return -Below(4);
    return OneIn(2) ? 0 : std::max<int64_t>(0, model_.revision - Below(60));
  }
  kw_range RandomRange() {
    kw_range range{};
    range.revision = OldRevision();
    if (OneIn(2)) range.limit = 1 + Below(8);
    range.mod_min = Bound();
    range.mod_max = Bound();
    range.create_min = Bound();
    range.create_max = Bound();
    if (OneIn(2)) {
      range.sort_target = static_cast<uint8_t>(Below(5));
      range.sort_order = static_cast<uint8_t>(Below(3));
    }
    if (OneIn(4)) range.flags |= KW_RANGE_KEYS_ONLY;
    if (OneIn(8)) range.flags |= KW_RANGE_COUNT_ONLY;
    return range;
  }
  TxnBuilder RandomTxn(int depth, bool writes = true) {
    TxnBuilder builder;
    for (int i = Below(3); i > 0; --i) {
      uint32_t relation = static_cast<uint32_t>(Below(4));
      std::string end = OneIn(3) ? End() : "";
      if (OneIn(3)) {
        builder.IfValue(Key(), relation, Value(), end);
      } else {
        uint32_t targets[] = {KW_CMP_VERSION, KW_CMP_CREATE, KW_CMP_MOD, KW_CMP_LEASE};
        builder.If(Key(), targets[Below(4)], relation, OneIn(2) ? 0 : Below(20), end);
      }
    }
    for (int side = 0; side < 2; ++side) {
      if (side == 1) builder.Else();
      for (int i = Below(4); i > 0; --i) AddOp(&builder, depth, writes);
    }
    return builder;
  }
  void AddOp(TxnBuilder* builder, int depth, bool writes) {
    if (!writes) {
      if (depth > 0 && OneIn(4)) {
        builder->Nested(RandomTxn(depth - 1, false));
      } else {
        builder->Range(Key(), End(), RandomRange());
      }
      return;
    }
    switch (Below(depth > 0 ? 8 : 7)) {
      case 0:
      case 1:
        builder->Range(Key(), End(), RandomRange());
        break;
      case 2:
        builder->Delete(Key(), OneIn(2) ? End() : "", OneIn(2) ? KW_DELETE_PREV_KV : 0);
        break;
      case 7:
        builder->Nested(RandomTxn(depth - 1));
        break;
      default: {
        uint32_t flags = 0;
        if (OneIn(3)) flags |= KW_PUT_PREV_KV;
        if (OneIn(6)) flags |= KW_PUT_IGNORE_VALUE;
        if (OneIn(6)) flags |= KW_PUT_IGNORE_LEASE;
        int64_t lease = flags & KW_PUT_IGNORE_LEASE || OneIn(2) ? 0 : OneIn(12) ? 99 : 11 + Below(3);
        builder->Put(Key(), flags & KW_PUT_IGNORE_VALUE ? "" : Value(), flags, lease);
      }
    }
  }
  std::string Value() {
    return std::string(static_cast<size_t>(Below(20)), static_cast<char>('A' + Below(4)));
  }

  // ---- steps ----

  // All, or the first ones, as if they were large.
  std::vector<SharedBytes> ReadSome(std::vector<Revision> missing) {
    while (missing.size() > 1 && OneIn(2)) missing.pop_back();
    return engine_.Read(missing);
  }
  std::vector<SharedBytes> ReadMissing(const std::vector<Revision>& missing) {
    std::vector<SharedBytes> records = ReadSome(missing);
    for (size_t i = 0; i < records.size(); ++i) {
      EXPECT_TRUE(records[i].has_value())
          << "not in the engine: " << missing[i].main << "." << missing[i].sub;
    }
    return records;
  }

  // To its end, with all between the slices that may go on.
  void RunInSlices(TxnRun* run) {
    const size_t keys_max = OneIn(4) ? 1000 : static_cast<size_t>(1 + Below(7));
    for (int i = 0; i < 100000 && !testing::Test::HasFatalFailure(); ++i) {
      const Progress progress = run->Step(keys_max);
      if (progress == Progress::kDone) return;
      ASSERT_EQ(mvcc_->revision(), model_.revision);
      WithinWrite();
      if (progress != Progress::kBlocked) continue;
      missing_total_ += static_cast<int>(run->missing().size());
      std::vector<SharedBytes> records = ReadMissing(run->missing());
      WithinWrite();
      run->Resume(std::move(records));
    }
    ADD_FAILURE() << "a write that never ends";
  }
  void WithinWrite() {
    switch (Below(8)) {
      case 0:
        ++reads_within_total_;
        return ReadInSlices(false);
      case 1:
        return ReadTxn(false);
      case 2:
        return CompactSome();
      case 3:
        return StoreSome();
      case 4:
        mvcc_->TakeChanges(static_cast<size_t>(Below(4)), AppendTo(&taken_));
        return;
      case 5:
        return CheckHistory();
      default:
        return;
    }
  }

  void Apply() {
    TxnBuilder builder = RandomTxn(2);
    kw_txn txn = builder.txn();
    if (!Mvcc::CheckTxn(txn, 128).ok()) return;
    ReplyPtr reply(OneIn(4) ? nullptr : Reply::New());
    int64_t before = mvcc_->revision();

    TxnRun run(mvcc_.get(), txn, reply.get());
    ASSERT_NO_FATAL_FAILURE(RunInSlices(&run));

    OpAnswer expected;
    uint32_t detail = model_.Apply(txn, leases_.leases, &expected);
    ASSERT_EQ(run.outcome().detail, detail);
    ASSERT_EQ(mvcc_->revision(), model_.revision);
    ++(run.outcome().ok() ? ok_total_ : failed_total_);
    if (run.outcome().ok() && reply != nullptr) {
      ASSERT_EQ(reply->revision, model_.revision);
      if (std::vector<LateRange> late = run.TakeLate(); !late.empty()) {
        auto ranges = std::make_unique<LateRanges>(mvcc_.get(), std::move(late), reply.get());
        late_.push_back({std::move(reply), std::move(ranges), std::move(expected)});
        ++late_total_;
      } else {
        ASSERT_EQ(ToTxnAnswer(*reply), expected);
      }
    }
    ASSERT_EQ(leases_.attached, model_.leases);
    ASSERT_EQ(leases_.ListIndexed(), model_.leases);
    TakeChanges(before);
  }
  // What others have written since does not show.
  void ReadLate() {
    for (const Late& late : std::exchange(late_, {})) {
      const size_t keys_max = static_cast<size_t>(1 + Below(7));
      for (Progress progress; (progress = late.ranges->Step(keys_max)) != Progress::kDone;) {
        if (progress == Progress::kBlocked) late.ranges->Resume(ReadMissing(late.ranges->missing()));
      }
      ASSERT_TRUE(late.ranges->outcome().ok());
      ASSERT_EQ(ToTxnAnswer(*late.reply), late.expected);
    }
  }

  static OpAnswer ToTxnAnswer(const Reply& reply) {
    OpAnswer answer{.kind = KW_OP_TXN, .succeeded = reply.succeeded != 0};
    for (size_t i = 0; i < reply.result_count; ++i) answer.nested.push_back(ToAnswer(reply.results[i]));
    return answer;
  }

  void Expire() {
    const int64_t lease = 11 + Below(3), before = mvcc_->revision();
    RevokeRun run(mvcc_.get(), lease);
    ASSERT_TRUE(run.found());
    for (int i = 0; run.Step(static_cast<size_t>(1 + Below(4))) != Progress::kDone; ++i) {
      ASSERT_LT(i, 100000) << "a lease that never ends";
      if (mvcc_->revision() > before) continue;
      ASSERT_TRUE(leases_.Exists(lease));  // It exists until all of its keys are deleted.
      ASSERT_EQ(leases_.ListIndexed(), leases_.attached);
      ASSERT_NO_FATAL_FAILURE(WithinWrite());
    }
    leases_.leases.insert(lease);  // Granted again.

    model_.Revoke(lease);
    ASSERT_EQ(leases_.attached, model_.leases);
    ASSERT_EQ(leases_.ListIndexed(), model_.leases);
    ASSERT_EQ(mvcc_->revision(), model_.revision);
    TakeChanges(before);
  }

  // Every new change is what the model has; and who wants its previous record finds the right one.
  void TakeChanges(int64_t before) {
    while (mvcc_->TakeChanges(static_cast<size_t>(1 + Below(4)), AppendTo(&taken_))) {
    }
    std::vector<Change> changes = std::exchange(taken_, {});
    size_t expected = 0;
    for (const auto& [key, versions] : model_.keys) {
      for (const Model::Version& version : versions) expected += version.revision.main > before ? 1 : 0;
    }
    ASSERT_EQ(changes.size(), expected);
    int32_t sub = 0;
    for (Change& change : changes) {
      ASSERT_EQ(change.revision, (Revision{before + 1, sub++}));
      Pair pair = ToPair(change.record.view());
      const std::vector<Model::Version>& versions = model_.keys[pair.key];
      auto same = std::find_if(versions.begin(), versions.end(),
                               [&](const Model::Version& v) { return v.revision == change.revision; });
      ASSERT_NE(same, versions.end());
      ASSERT_EQ(pair, same->pair);
      ASSERT_EQ(change.kind == KW_EVENT_DELETE, same->tombstone);
      std::optional<Pair> prev = model_.At(pair.key, before);
      ASSERT_EQ(change.prev_revision.main, prev ? prev->mod : 0);
      SharedBytes found = change.prev;
      if (!found.has_value()) found = mvcc_->FindRecord(pair.key, change.prev_revision);
      if (!found.has_value()) found = engine_.Read(change.prev_revision);
      ASSERT_EQ(found.has_value(), prev.has_value());
      if (prev.has_value()) {
        ASSERT_EQ(ToPair(found.view()), *prev);
      }
      unstored_.push_back(std::move(change));
    }
  }

  void StoreSome() {
    size_t count = unstored_.empty() ? 0 : static_cast<size_t>(Below(static_cast<int>(unstored_.size()) + 1));
    while (count > 0 && count < unstored_.size() &&
           unstored_[count].revision.main == unstored_[count - 1].revision.main) {
      ++count;
    }
    if (count == 0) return;
    int64_t main = 0;
    for (size_t i = 0; i < count; ++i) {
      engine_.records[unstored_[i].revision] = std::string(unstored_[i].record.view());
      main = unstored_[i].revision.main;
    }
    unstored_.erase(unstored_.begin(), unstored_.begin() + static_cast<ptrdiff_t>(count));
    mvcc_->OnStored(main);
    if (OneIn(2)) mvcc_->DropStored(static_cast<size_t>(Below(8)));
    // Everything later is still in memory.
    for (const Change& change : unstored_) {
      std::string key(RecordKey(change.record.view()));
      ASSERT_TRUE(mvcc_->FindRecord(key, change.revision).has_value());
    }
    ASSERT_LE(mvcc_->recent_from(), main + 1);
  }
  void StoreAll() {
    while (!unstored_.empty()) StoreSome();
  }

  void Compact() {
    int64_t revision = std::max<int64_t>(1, model_.revision + 1 - Below(12) * Below(12));
    Outcome outcome = mvcc_->ApplyCompact(revision);
    if (revision <= model_.compacted) {
      ASSERT_EQ(outcome, Failure(KW_DETAIL_COMPACTED));
    } else if (revision > model_.revision) {
      ASSERT_EQ(outcome, Failure(KW_DETAIL_FUTURE_REVISION));
    } else {
      ASSERT_TRUE(outcome.ok());
      model_.compacted = revision;
    }
    ASSERT_EQ(mvcc_->compact_revision(), model_.compacted);
  }
  // What it deletes may not be in the engine yet: then the engine is written first, as core does.
  void CompactSome() {
    for (const Late& late : late_) {
      if (late.ranges->revision() < mvcc_->compact_revision()) return ReadLate();
    }
    std::vector<Revision> deleted;
    mvcc_->CompactStep(static_cast<size_t>(1 + Below(6)), &deleted);
    if (!deleted.empty()) StoreAll();
    for (Revision revision : deleted) {
      ASSERT_EQ(engine_.records.erase(revision), 1u);
    }
  }
  void FinishCompaction() {
    StoreAll();
    for (int i = 0; mvcc_->compacting(); ++i) {
      ASSERT_LT(i, 10000);
      ASSERT_NO_FATAL_FAILURE(CompactSome());
    }
    std::map<Revision, Pair> stored;
    for (const auto& [revision, record] : engine_.records) stored[revision] = ToPair(record);
    ASSERT_EQ(stored, model_.Kept());
  }

  void Restore() {
    ReadLate();
    StoreAll();
    bool compacted = !mvcc_->compacting();
    mvcc_ = std::make_unique<Mvcc>(options_, &leases_);
    for (const auto& [revision, record] : engine_.records) mvcc_->RestoreRecord(revision, record);
    mvcc_->FinishRestore(model_.revision, model_.compacted, compacted);
    ASSERT_EQ(mvcc_->recent_from(), model_.revision + 1);
    ASSERT_EQ(leases_.attached, model_.leases);
    ASSERT_EQ(leases_.ListIndexed(), model_.leases);
  }

  // ---- reads ----

  // Steps, with other work between them, until done.
  Outcome Read(const kw_range& range, Reply* reply, bool with_other_work) {
    RangeReader reader(mvcc_.get(), range, reply);
    for (int i = 0; i < 100000; ++i) {
      switch (reader.Step(static_cast<size_t>(1 + Below(7)))) {
        case Progress::kDone:
          return reader.outcome();
        case Progress::kMore:
          break;
        case Progress::kBlocked: {
          ++blocked_total_;
          std::vector<Revision> missing = reader.missing();
          EXPECT_FALSE(missing.empty());
          if (with_other_work && OneIn(3)) OtherWork();
          std::vector<SharedBytes> records = ReadSome(missing);
          if (with_other_work && OneIn(3)) OtherWork();
          reader.Resume(std::move(records));
        }
      }
      if (with_other_work && OneIn(3)) OtherWork();
    }
    ADD_FAILURE() << "a range that never ends";
    return {};
  }
  void OtherWork() {
    switch (Below(4)) {
      case 0:
        return OneIn(4) ? Compact() : CompactSome();
      case 1:
        return StoreSome();
      default:
        return Apply();
    }
  }

  void ReadInSlices(bool may_write = true) {
    std::string key = OneIn(4) ? std::string(1, '\0') : Key(), end = End();
    kw_range range = RandomRange();
    range.key = ToSlice(key);
    range.end = ToSlice(end);
    if (OneIn(8)) range.flags |= KW_RANGE_NO_COUNT;
    int64_t compacted_before = model_.compacted, revision_before = model_.revision;
    ReplyPtr reply(Reply::New());

    Outcome outcome = Read(range, reply.get(), may_write && OneIn(2));

    if (testing::Test::HasFatalFailure()) return;
    if (range.revision > revision_before) {
      ASSERT_EQ(outcome, Failure(KW_DETAIL_FUTURE_REVISION));
      return;
    }
    if (!outcome.ok()) {
      ASSERT_EQ(outcome, Failure(KW_DETAIL_COMPACTED));
      ASSERT_GT(range.revision, 0);
      ASSERT_LT(range.revision, model_.compacted);
      return;
    }
    if (range.revision > 0) {
      ASSERT_GE(range.revision, compacted_before);
    }
    ASSERT_GE(reply->revision, revision_before);
    ASSERT_LE(reply->revision, model_.revision);
    ASSERT_EQ(reply->result_count, 1u);
    RangeAnswer expected = model_.Range(range, range.revision > 0 ? range.revision : reply->revision);
    if ((range.flags & KW_RANGE_NO_COUNT) && !(range.flags & KW_RANGE_COUNT_ONLY)) expected.count = 0;
    RangeAnswer answer = ToRangeAnswer(reply->results[0]);
    ASSERT_EQ(answer.pairs, expected.pairs);
    ASSERT_EQ(answer.count, expected.count);
    ASSERT_EQ(answer.more, expected.more);
  }

  // A transaction of ranges, at one revision, whatever goes on meanwhile.
  void ReadTxn(bool may_write = true) {
    TxnBuilder builder = RandomTxn(2, false);
    const kw_txn txn = builder.txn();
    if (!Mvcc::CheckTxn(txn, 128).ok()) return;
    const int64_t compacted_before = model_.compacted, revision_before = model_.revision;
    ReplyPtr reply(Reply::New());
    ReadTxnRun run(mvcc_.get(), txn, reply.get());
    const size_t keys_max = static_cast<size_t>(1 + Below(7));
    for (int i = 0;; ++i) {
      ASSERT_LT(i, 100000) << "a read that never ends";
      const Progress progress = run.Step(keys_max);
      if (progress == Progress::kDone) break;
      if (may_write && OneIn(3)) OtherWork();
      if (testing::Test::HasFatalFailure()) return;
      if (progress != Progress::kBlocked) continue;
      std::vector<SharedBytes> records = ReadSome(run.missing());
      if (may_write && OneIn(3)) OtherWork();
      if (testing::Test::HasFatalFailure()) return;
      run.Resume(std::move(records));
    }

    ++read_txns_total_;
    if (!run.outcome().ok()) {
      // At the revision of the first step or, if that was compacted, of a later one.
      ASSERT_TRUE(run.outcome().detail == KW_DETAIL_COMPACTED ||
                  run.outcome().detail == KW_DETAIL_FUTURE_REVISION);
      if (may_write) return;
    }
    const int64_t revision = run.outcome().ok() ? reply->revision : revision_before;
    ASSERT_GE(revision, revision_before);
    Model then = model_.AsOf(revision);
    OpAnswer expected;
    uint32_t detail = then.Apply(txn, leases_.leases, &expected);
    if (detail == KW_DETAIL_COMPACTED && run.outcome().ok()) {  // A range at -1: "never compacted" then.
      ASSERT_EQ(compacted_before, 0);
      then.compacted = 0;
      detail = then.Apply(txn, leases_.leases, &expected);
    }
    ASSERT_EQ(run.outcome().detail, detail);
    if (run.outcome().ok()) {
      ASSERT_EQ(ToTxnAnswer(*reply), expected);
    }
  }

  // Each revision that may be read, whole.
  void CheckAll() {
    std::string zero = AllKeys();
    for (int64_t main = std::max<int64_t>(1, model_.compacted); main <= model_.revision;
         main += 1 + Below(4)) {
      for (uint8_t flags : {0, KW_RANGE_KEYS_ONLY + 0}) {
        kw_range range{};
        range.key = range.end = ToSlice(zero);
        range.revision = main;
        range.flags = flags;
        ReplyPtr reply(Reply::New());
        ASSERT_TRUE(Read(range, reply.get(), false).ok());
        ASSERT_EQ(ToRangeAnswer(reply->results[0]).pairs, model_.Range(range, main).pairs) << main;
      }
    }
    ASSERT_EQ(mvcc_->key_count(), model_.All(zero, zero, model_.revision).size());
  }

  void CheckHistory() {
    std::string key = Key();
    for (const Model::Version& version : model_.keys[key]) {
      std::optional<Pair> prev = model_.At(key, version.revision.main - 1);
      Revision found = mvcc_->PreviousVersion(key, version.revision);
      bool readable = version.revision.main > model_.compacted;
      ASSERT_EQ(found.main, prev && readable ? prev->mod : 0);
      if (found.main == 0) continue;
      SharedBytes record = mvcc_->FindRecord(key, found);
      if (record.has_value()) {
        ASSERT_EQ(ToPair(record.view()), *prev);
      } else {
        ASSERT_TRUE(engine_.Read(found).has_value());
      }
    }
    // recent() is without gaps from recent_from() on.
    int64_t from = mvcc_->recent_from();
    size_t expected = 0, count = 0;
    for (const auto& [name, versions] : model_.keys) {
      for (const Model::Version& version : versions) expected += version.revision.main >= from ? 1 : 0;
    }
    for (const Change& change : mvcc_->recent()) {
      const int64_t main = change.revision.main;  // Above: of a write that runs.
      count += main >= from && main <= model_.revision ? 1 : 0;
    }
    ASSERT_EQ(count, expected);
  }

  std::mt19937 random_;
  const Options options_;
  FakeLeases leases_;
  std::unique_ptr<Mvcc> mvcc_;
  Model model_;
  FakeEngine engine_;
  std::vector<Change> taken_;  // Of the write that runs.
  std::vector<Change> unstored_;
  struct Late {
    ReplyPtr reply;
    std::unique_ptr<LateRanges> ranges;
    OpAnswer expected;
  };
  std::vector<Late> late_;
  int late_total_ = 0;
  int read_txns_total_ = 0, reads_within_total_ = 0;
  int missing_total_ = 0, blocked_total_ = 0, failed_total_ = 0, ok_total_ = 0;
};

class MvccModel : public testing::TestWithParam<int> {};

TEST_P(MvccModel, AnswersAsTheModelDoes) {
  uint32_t seed = static_cast<uint32_t>(GetParam());
  SCOPED_TRACE(testing::Message() << "seed " << seed);
  // Caches from nothing to a few records, so that most reads go to the engine.
  Options options{.cache_bytes = static_cast<size_t>(seed % 5) * 200,
                  .recent_bytes = static_cast<size_t>(seed % 3) * 1000,
                  .txn_range_keys = seed % 4};
  Fuzz fuzz(seed, options);
  fuzz.Run(4000);
}

INSTANTIATE_TEST_SUITE_P(Seeds, MvccModel, testing::Range(1, 1 + ScaleToTier(40)));

}  // namespace
}  // namespace keyway::mvcc
