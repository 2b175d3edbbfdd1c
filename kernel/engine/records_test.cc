// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/records.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "kernel/mvcc/record.h"

namespace keyway::core {
namespace {

// Behind sixteen small ones, 256 of any size were copied.
TEST(ReadRecords, LargeOnesBehindSmallOnesDoNotPassTheBound) {
  constexpr int64_t kSmallCount = 20;
  const std::string large(10'000, 'v');
  std::vector<SharedBytes> stored;
  std::vector<mvcc::Revision> revisions;
  for (int64_t i = 0; i < 300; ++i) {
    stored.push_back(mvcc::EncodeSealed({.key = "k", .value = i < kSmallCount ? "v" : large.c_str()}));
    revisions.push_back({i, 0, mvcc::SealedChecksum(stored.back())});
  }
  kw_plugin plugin{.self = &stored};
  kw_kv_store table{};
  table.view_open = [](kw_plugin*, kw_kv_view**, kw_error*) -> int32_t { return KW_OK; };
  table.view_close = [](kw_plugin*, kw_kv_view*) {};
  table.get = [](kw_plugin* self, kw_kv_view*, uint32_t, const kw_slice* keys, size_t count, kw_slice* values,
                 kw_error*) -> int32_t {
    const auto& all = *static_cast<std::vector<SharedBytes>*>(self->self);
    for (size_t i = 0; i < count; ++i)
      values[i] = mvcc::WithSeal(all[mvcc::DecodeRevisionKey(ToView(keys[i])).main]);
    return KW_OK;
  };

  Records found;
  ReadRecords({&plugin, &table}, revisions, 3 * large.size(), &found);

  EXPECT_EQ(found.code, KW_OK) << found.error;
  ASSERT_EQ(found.records.size(), kSmallCount + 3u);
  for (size_t i = 0; i < found.records.size(); ++i) EXPECT_EQ(found.records[i].view(), stored[i].view());
}

TEST(ReadRecords, ReadsAChunkOfAListInTwoGets) {
  struct Store {
    SharedBytes record = mvcc::EncodeSealed({.key = "k", .value = "v"});
    std::vector<size_t> gets;
  } store;
  std::vector<mvcc::Revision> revisions;
  for (int64_t i = 0; i < 100; ++i) revisions.push_back({i, 0, mvcc::SealedChecksum(store.record)});
  kw_plugin plugin{.self = &store};
  kw_kv_store table{};
  table.view_open = [](kw_plugin*, kw_kv_view**, kw_error*) -> int32_t { return KW_OK; };
  table.view_close = [](kw_plugin*, kw_kv_view*) {};
  table.get = [](kw_plugin* self, kw_kv_view*, uint32_t, const kw_slice*, size_t count, kw_slice* values,
                 kw_error*) -> int32_t {
    auto& own = *static_cast<Store*>(self->self);
    own.gets.push_back(count);
    for (size_t i = 0; i < count; ++i) values[i] = mvcc::WithSeal(own.record);
    return KW_OK;
  };

  Records found;
  ReadRecords({&plugin, &table}, revisions, 1 << 20, &found);

  EXPECT_EQ(found.code, KW_OK) << found.error;
  EXPECT_EQ(store.gets, (std::vector<size_t>{4, 96}));
}

TEST(ReadHistory, TellsTheLastRevisionThatLacksRecords) {
  const auto gap = [](const std::vector<mvcc::Revision>& found, int64_t from, int64_t to) {
    std::vector<mvcc::Change> changes;
    for (mvcc::Revision revision : found) changes.emplace_back().revision = revision;
    return LastGap(changes, from, to);
  };
  EXPECT_EQ(gap({}, 1, 2), 0);
  EXPECT_EQ(gap({{2, 0}, {2, 1}, {3, 0}}, 1, 4), 0);
  EXPECT_EQ(gap({{6, 0}}, 5, 7), 5);
  EXPECT_EQ(gap({{5, 0}, {8, 0}}, 5, 9), 7);
  EXPECT_EQ(gap({{5, 0}}, 5, 7), 6);
  EXPECT_EQ(gap({{5, 0}, {5, 2}, {6, 0}}, 5, 7), 5);
  EXPECT_EQ(gap({{5, 0}, {6, 1}}, 5, 7), 6);
}

}  // namespace
}  // namespace keyway::core
