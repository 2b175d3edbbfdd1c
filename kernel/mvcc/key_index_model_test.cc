// SPDX-License-Identifier: Apache-2.0
//
// Compares the key index with a plain map under random operations. Small nodes make the tree deep, so that splits and
// merges happen at every level.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <random>
#include <string>
#include <vector>

#include "kernel/mvcc/index_segment.h"
#include "kernel/mvcc/key_index.h"

namespace keyway::mvcc {
namespace {

struct ModelVersion {
  Revision revision;
  int64_t create_revision = 0;  // 0 for a tombstone.
  int64_t version = 0, lease = 0;
  uint32_t record_bytes = 0;
};
using ModelHistory = std::vector<ModelVersion>;

const ModelVersion* FindLive(const ModelHistory& history, Revision end) {
  const ModelVersion* found = nullptr;
  for (const ModelVersion& version : history) found = version.revision < end ? &version : found;
  return found != nullptr && found->create_revision != 0 ? found : nullptr;
}

class IndexFuzz {
 public:
  IndexFuzz(uint32_t seed, uint32_t fanout, uint32_t key_count)
      : random_(seed), fanout_(fanout), key_count_(key_count), index_(std::make_unique<KeyIndex>(fanout)) {}

  void Run(int steps) {
    for (int step = 1; step <= steps && !testing::Test::HasFailure(); ++step) {
      // The index grows for a while, and then shrinks.
      const bool is_growing = step * 4 / steps % 2 == 0;
      Write(is_growing ? 85 : 10);
      if (step % (steps / 100) == 0) CheckRange();
      if (step % (steps / 20) != 0) continue;
      Compact(std::max(compacted_, main_ - Below(is_growing ? 500 : 5)));
      if (Below(2) == 0) Reload();
      CheckAll();
    }
    while (index_->live_count() != 0) Write(0);
    Compact(main_ + 1);
    EXPECT_EQ(index_->item_count(), 0u);
    compacted_ = ++main_;
    Write(100);
    CheckAll();
  }

 private:
  uint32_t Below(uint32_t bound) { return static_cast<uint32_t>(random_() % bound); }

  // The keys include zero bytes, prefixes of each other, and sizes around the limit of a packed key.
  std::string PickKey() {
    const uint32_t number = Below(4) == 0 ? ++ascending_ % key_count_ : Below(key_count_);
    const std::string digits = std::to_string(number);
    switch (number * 8 / key_count_) {
      case 0:
        return std::string(250 + number % 3, 'l') + digits;
      case 1:
        return digits + std::string(number % 400, '\xff');
      case 2:
        return std::string(1 + number % 11, '\0') + digits + std::string(number % 3, '\0');
      case 3:
        return digits;
      default:
        return std::string("/registry/events/namespace-") + digits.substr(0, 2) + "/pod-" + digits;
    }
  }

  void Write(uint32_t put_percent) {
    ++main_;
    for (int32_t sub = 0, count = Below(8) == 0 ? 6 : 1; sub < count; ++sub) {
      std::string key = Below(10) == 0 ? "hot" : PickKey();
      const Revision revision{main_, sub, static_cast<uint32_t>(random_())};
      if (Below(100) < put_percent) {
        Put(key, revision);
        continue;
      }
      auto at = model_.lower_bound(key);
      while (at != model_.end() && at->second.back().create_revision == 0) ++at;
      if (at == model_.end()) continue;
      Item item = *index_->Find(at->first);
      index_->Delete(&item, revision);
      at->second.push_back({.revision = revision});
    }
  }

  void Put(const std::string& key, Revision revision) {
    ModelHistory& history = model_[key];
    const ModelVersion* const live = FindLive(history, revision);
    const ModelVersion version{revision, live != nullptr ? live->create_revision : main_,
                               live != nullptr ? live->version + 1 : 1, kLeases[Below(std::size(kLeases))],
                               1 + Below(300)};
    history.push_back(version);
    const uint64_t changes_before = index_->change_count();
    const std::string_view prefetched = key;
    if (Below(2) == 0) index_->Prefetch({&prefetched, 1});
    Item item = index_->FindOrNew(key);
    index_->Put(key, &item, {revision, version.lease, version.record_bytes, Below(1u << 24)});
    size_t work = 0;
    ASSERT_TRUE(index_->HasChanged(key, key, changes_before, &work));
  }

  void Compact(int64_t main) {
    compacted_ = main;
    for (auto at = model_.begin(); at != model_.end();) {
      ModelHistory& history = at->second;
      const ModelVersion* const current = FindLive(history, {main + 1});
      std::vector<Revision> expected, deleted;
      for (const ModelVersion& version : history) {
        if (version.revision.main < main && &version != current) expected.push_back(version.revision);
      }
      const uint64_t changes_before = index_->change_count();
      Item item = *index_->Find(at->first);
      KeyIndex::Compacted done = KeyIndex::Compacted::kMore;
      while (done == KeyIndex::Compacted::kMore) done = index_->Compact(&item, main, 3, &deleted);
      ASSERT_EQ(deleted, expected);
      if (done == KeyIndex::Compacted::kGone) index_->Erase(at->first);
      size_t work = 0;
      ASSERT_TRUE(deleted.empty() || index_->HasChanged(at->first, at->first, changes_before, &work));
      history.erase(history.begin(), history.begin() + static_cast<ptrdiff_t>(expected.size()));
      at = history.empty() ? model_.erase(at) : std::next(at);
    }
  }

  // Replaces the index by one that is loaded from its segments.
  void Reload() {
    auto loaded = std::make_unique<KeyIndex>(fanout_);
    std::vector<Revision> added;
    {
      IndexLoader loader(loaded.get());
      const size_t bytes_max = 1 + Below(600);
      SegmentEnd previous;
      for (bool is_done = false; !is_done;) {
        SegmentEncoder encoder(*index_, previous);
        is_done = encoder.AppendThrough({.is_last = true}, bytes_max);
        ASSERT_TRUE(loader.Add(encoder.bytes(), previous, &added));
        previous = encoder.end();
      }
    }
    index_ = std::move(loaded);
    size_t version_count = 0;
    for (const auto& [key, history] : model_) version_count += history.size();
    EXPECT_EQ(added.size(), version_count);
  }

  void CheckRange() {
    for (int round = 0; round < 4; ++round) {
      const std::string first = round == 0 ? std::string(1, '\0') : PickKey();
      const std::string last = round < 2 ? std::string(1, '\0') : PickKey();
      const int64_t main = std::max(compacted_ + 1, main_ + 1 - Below(Below(2) == 0 ? 10 : 3000));
      const Revision end{main, static_cast<int32_t>(Below(2) * Below(6))};
      int64_t expected = 0;
      KeyTotals newest;
      std::optional<std::string> first_live;
      for (auto at = model_.lower_bound(first); at != model_.end() && (round < 2 || at->first < last); ++at) {
        if (FindLive(at->second, end) != nullptr && ++expected == 1) first_live = at->first;
        const ModelVersion& version = at->second.back();
        newest.Add({version.create_revision != 0 ? 1 : 0, version.record_bytes});
      }
      const KeyIndex::Span whole = index_->SpanOf(first, last);
      EXPECT_EQ(index_->SumLive(whole).keys, newest.keys);
      EXPECT_EQ(index_->SumLive(whole).record_bytes, newest.record_bytes);
      int64_t count = 0;
      for (KeyIndex::Span span = whole; !span.empty();) {
        size_t work = 0;
        count += index_->CountLive(&span, end, 1 + Below(100), &work);
      }
      EXPECT_EQ(count, expected) << "before revision " << end.main << '.' << end.sub;
      EXPECT_EQ(FindFirstLive(whole, end), first_live);
    }
  }

  std::optional<std::string> FindFirstLive(KeyIndex::Span span, Revision end) {
    for (;; span.begin = index_->Next(span.begin)) {
      size_t work = 0;
      index_->SkipAbsent(&span, end, 1 + Below(100), &work);
      if (span.empty()) return std::nullopt;
      VersionInfo info;
      if (!index_->ItemAt(span.begin).Before(end, &info)) continue;
      std::string key;
      index_->CopyKey(span.begin, &key);
      return key;
    }
  }

  void CheckAll() {
    ASSERT_EQ(index_->item_count(), model_.size());
    std::map<int64_t, std::vector<std::string>> leased;
    Position at = index_->LowerBound({});
    for (const auto& [key, history] : model_) {
      std::string found;
      index_->CopyKey(at, &found);
      ASSERT_EQ(found, key);
      const Item item = *index_->Find(key);
      ASSERT_EQ(item.position(), at);
      ASSERT_EQ(item.lease(), history.back().lease);
      ASSERT_NO_FATAL_FAILURE(CheckVersions(item, history));
      leased[item.lease()].push_back(key);
      at = index_->Next(at);
    }
    EXPECT_EQ(at, Position());
    EXPECT_EQ(index_->attached_count(), model_.size() - leased[0].size());
    for (const int64_t lease : kLeases) {
      if (lease != 0) CheckLease(lease, leased[lease]);
    }
  }

  static void CheckVersions(const Item& item, const ModelHistory& history) {
    ASSERT_EQ(item.history().size() + 1, history.size());
    for (const ModelVersion& version : history) {
      uint32_t crc32c = 0;
      ASSERT_TRUE(item.FindChecksum(version.revision, &crc32c));
      ASSERT_EQ(crc32c, version.revision.crc32c);
      VersionInfo info;
      item.Before({version.revision.main, version.revision.sub + 1}, &info);
      ASSERT_EQ(info.create_revision, version.create_revision);
      ASSERT_EQ(info.version, version.version);
    }
  }

  void CheckLease(int64_t lease, const std::vector<std::string>& expected) {
    std::vector<std::string> keys;
    index_->KeysFrom(lease, {}, SIZE_MAX, &keys);
    ASSERT_EQ(keys, expected);
    const std::optional<Item> first = index_->FindFirstOfLease(lease);
    ASSERT_EQ(first.has_value(), !expected.empty());
    if (first.has_value()) {
      EXPECT_EQ(first->position(), index_->Find(expected[0])->position());
    }
    const std::string from = PickKey();
    const auto begin = std::lower_bound(expected.begin(), expected.end(), from);
    keys.clear();
    index_->KeysFrom(lease, from, 3, &keys);
    EXPECT_EQ(keys, std::vector(begin, begin + std::min<ptrdiff_t>(3, expected.end() - begin)));
  }

  static constexpr int64_t kLeases[] = {0, 0, 7, 7, 7, 7, 8, -1, INT64_MAX, INT64_MIN};

  std::mt19937 random_;
  const uint32_t fanout_, key_count_;
  std::unique_ptr<KeyIndex> index_;
  std::map<std::string, ModelHistory> model_;
  int64_t main_ = 1, compacted_ = 0;
  uint32_t ascending_ = 0;
};

TEST(KeyIndexModel, SmallNodesAgreeWithAPlainMap) {
  for (uint32_t seed = 1; seed <= 12; ++seed) {
    SCOPED_TRACE(seed);
    IndexFuzz(seed, 4 + seed % 5, seed % 3 == 0 ? 5000 : 300).Run(seed % 3 == 0 ? 6000 : 2000);
  }
}

TEST(KeyIndexModel, FullSizeNodesAgreeWithAPlainMap) { IndexFuzz(1, kFanoutMax, 20'000).Run(24'000); }

// The keys are created in random order, so the later ones lie in every leaf.
TEST(KeyIndexModel, ACountVisitsFewKeysAlsoAtAnOlderRevision) {
  constexpr int64_t kKeys = 100'000;
  KeyIndex index;
  for (int64_t main = 1; main <= kKeys; ++main) {
    const std::string key = std::to_string(1'000'000 + main * 7919 % 100'003);
    Item item = index.FindOrNew(key);
    index.Put(key, &item, {.revision = {main}});
  }
  for (const int64_t age : {0, 10, 2000}) {
    KeyIndex::Span span = index.SpanOf("1", "2");
    size_t work = 0;
    EXPECT_EQ(index.CountLive(&span, {kKeys - age + 1}, SIZE_MAX, &work), kKeys - age);
    EXPECT_LT(work, 5000u) << age;
  }
}

TEST(KeyIndexModel, AMalformedSegmentIsRefused) {
  KeyIndex index;
  for (const char* key : {"a", "b"}) {
    Item item = index.FindOrNew(key);
    index.Put(key, &item, {.revision = {key[0]}});
  }
  SegmentEncoder encoder(index, {});
  ASSERT_TRUE(encoder.AppendThrough({.is_last = true}, SIZE_MAX));
  const std::string& whole = encoder.bytes();
  for (const std::string& segment : {whole.substr(0, whole.size() - 1), whole + whole, whole.substr(1)}) {
    KeyIndex loaded;
    std::vector<Revision> added;
    EXPECT_FALSE(IndexLoader(&loaded).Add(segment, {}, &added));
  }
}

}  // namespace
}  // namespace keyway::mvcc
