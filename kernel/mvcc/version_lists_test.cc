// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/version_lists.h"

#include <gtest/gtest.h>

#include <map>
#include <random>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "kernel/mvcc/testing/test_support.h"
#include "kernel/mvcc/txn_run.h"

namespace keyway::mvcc {
namespace {

struct ListedStore {
  void Apply(TxnBuilder* builder) {
    const kw_txn txn = builder->txn();
    TxnRun run(&mvcc, txn, nullptr);
    ASSERT_EQ(run.Step(SIZE_MAX), Progress::kDone);
    for (const Change& change : TakeChanges(&mvcc)) records[change.revision] = change.record.view();
  }
  void Put(const std::string& key) { Apply(&Txn().Put(key, "v")); }
  void Compact(int64_t revision) {
    if (!mvcc.ApplyCompact(revision).ok()) return;
    std::vector<Revision> deleted;
    while (mvcc.compacting()) mvcc.CompactStep(100, &deleted);
    for (const Revision version : deleted) records.erase(version);
  }
  // Describes every readable revision of every key, and the count at each.
  [[nodiscard]] auto Describe() const {
    std::vector<std::tuple<std::string, int64_t, int64_t, int64_t, int64_t>> facts;
    const KeyIndex& index = mvcc.index();
    for (int64_t at = mvcc.compact_revision(); at <= mvcc.revision(); ++at) {
      KeyIndex::Span span = index.SpanOf("", AllKeys());
      for (Position next = span.begin; next != span.end; next = index.Next(next)) {
        std::string key;
        index.CopyKey(next, &key);
        if (VersionInfo info; index.ItemAt(next).At(at, &info)) {
          facts.emplace_back(key, at, info.revision.main, info.create_revision, info.version);
        }
      }
      size_t work = 0;
      facts.emplace_back("", at, index.CountLive(&span, {at + 1}, SIZE_MAX, &work), mvcc.item_count(),
                         mvcc.key_count());
    }
    return facts;
  }

  FakeLeases leases;
  Mvcc mvcc{{.index_fanout = 4}, &leases};
  std::map<Revision, std::string> records;
};

void ChangeRandomly(std::mt19937 random, size_t count, ListedStore* store) {
  for (size_t i = 0; i < count; ++i) {
    const std::string key = "k" + std::to_string(random() % 60);
    const auto choice = random() % 20;
    if (choice == 0) store->Compact(store->mvcc.revision() - static_cast<int64_t>(random() % 10));
    if (choice == 1) store->Apply(&Txn().Delete(key, key + "~"));
    if (choice == 2) store->Apply(&Txn().Put(key, "a").Put(key + "x", "b"));
    if (choice == 3) store->Apply(&Txn().Delete(key));
    if (choice > 3) store->Put(key);
  }
}

// Returns false if the stores turn out to differ.
bool MatchAll(const ListedStore& ahead, const ListedStore& behind, size_t work, VersionMatcher* matcher,
              std::set<Revision>* kept) {
  VersionLister lister(behind.mvcc.revision(), work);
  while (!lister.Step(ahead.mvcc.index(), work)) {
  }
  for (const std::string& part : lister.TakeParts()) {
    auto result = VersionMatcher::Result::kMore;
    while (result == VersionMatcher::Result::kMore) {
      result =
          matcher->Match(behind.mvcc.index(), part, work, [&](Revision revision) { kept->insert(revision); });
    }
    if (result == VersionMatcher::Result::kDiffers) return false;
  }
  return true;
}

TEST(VersionLists, APatchedIndexEqualsTheOneThatIsAhead) {
  for (uint32_t seed = 1; seed <= 300; ++seed) {
    SCOPED_TRACE(testing::Message() << "seed " << seed);
    ListedStore ahead, behind;
    ChangeRandomly(std::mt19937(seed), seed % 150, &behind);
    ChangeRandomly(std::mt19937(seed), (seed % 150) + (seed % 70), &ahead);
    const int64_t base = behind.mvcc.revision();
    const size_t work = 1 + (seed % 9);
    VersionMatcher matcher;
    std::set<Revision> kept;

    ASSERT_TRUE(MatchAll(ahead, behind, work, &matcher, &kept));
    for (const Revision stale : matcher.TakeStale()) ASSERT_EQ(behind.records.erase(stale), 1U);
    EXPECT_EQ(kept.size(), behind.records.size());
    behind.mvcc.BeginPatch(&behind.leases);
    while (!matcher.DropStale(&behind.mvcc, work)) {
    }
    for (const auto& [revision, record] : ahead.records) {
      if (revision.main <= base) continue;
      behind.mvcc.RestoreRecord(revision, record);
      behind.records[revision] = record;
    }
    behind.mvcc.FinishRestore(ahead.mvcc.revision(), ahead.mvcc.compact_revision(), true);

    ASSERT_EQ(behind.records, ahead.records);
    ASSERT_EQ(behind.Describe(), ahead.Describe());
  }
}

TEST(VersionLists, AnotherHistoryDiffers) {
  for (const bool is_compacted : {false, true}) {
    ListedStore ahead, behind;
    for (const char* key : {"a", "a", "b"}) ahead.Put(key);
    for (const char* key : {is_compacted ? "a" : "b", "a", "b"}) behind.Put(key);
    if (is_compacted) behind.Compact(4);
    VersionMatcher matcher;
    std::set<Revision> kept;

    EXPECT_FALSE(MatchAll(ahead, behind, 100, &matcher, &kept));
  }
}

TEST(VersionLists, TheListerAllowsWritesBetweenItsSteps) {
  ListedStore quiet, busy;
  for (ListedStore* store : {&quiet, &busy}) ChangeRandomly(std::mt19937(1), 200, store);
  VersionLister first(quiet.mvcc.revision(), 50), second(quiet.mvcc.revision(), 50);
  while (!first.Step(quiet.mvcc.index(), 1000)) {
  }
  for (int i = 0; !second.Step(busy.mvcc.index(), 3); ++i) busy.Put("k" + std::to_string(i * 7 % 90));

  EXPECT_EQ(first.TakeParts(), second.TakeParts());
}

}  // namespace
}  // namespace keyway::mvcc
