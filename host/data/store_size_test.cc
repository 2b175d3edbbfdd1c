// SPDX-License-Identifier: Apache-2.0
#include "host/data/store_size.h"

#include <endian.h>
#include <gtest/gtest.h>

#include <iterator>
#include <map>
#include <string>

#include "keyway/slice.hpp"

namespace keyway {
namespace {

// A store with one table and one cursor at a time. It is its own plugin.
struct SampledStore {
  static SampledStore& From(kw_plugin* plugin) { return *reinterpret_cast<SampledStore*>(plugin); }

  void Put(uint64_t revision, size_t value_bytes) {
    const uint64_t key = htobe64(revision);
    pairs[std::string(reinterpret_cast<const char*>(&key), sizeof key) + "_sub"].resize(value_bytes);
    bytes += 12 + value_bytes;
  }

  uint64_t Estimate() {
    kw_kv_store store = {};
    store.view_open = [](kw_plugin*, kw_kv_view**, kw_error*) -> int32_t { return KW_OK; };
    store.view_close = [](kw_plugin*, kw_kv_view*) {};
    store.cursor_close = [](kw_plugin*, kw_kv_cursor*) {};
    store.cursor_open = [](kw_plugin* plugin, kw_kv_view*, uint32_t table, kw_slice begin, kw_slice limit,
                           uint32_t descending, kw_kv_cursor**, kw_error*) -> int32_t {
      SampledStore& self = From(plugin);
      self.end = limit.len == 0 ? self.pairs.end() : self.pairs.lower_bound(View(limit));
      self.at = table == 1 ? self.pairs.lower_bound(View(begin)) : self.end;
      self.is_descending = descending != 0;
      return KW_OK;
    };
    store.cursor_next = [](kw_plugin* plugin, kw_kv_cursor*, kw_kv_pair* out, size_t, size_t* count,
                           kw_error*) -> int32_t {
      SampledStore& self = From(plugin);
      *count = self.at == self.end ? 0 : 1;
      if (*count == 0) return KW_OK;
      const auto& [key, value] = self.is_descending ? *--self.end : *self.at++;
      *out = {Slice(key), Slice(value)};
      return KW_OK;
    };
    return EstimateStoreBytes(store, reinterpret_cast<kw_plugin*>(this));
  }

  using Pairs = std::map<std::string, std::string, std::less<>>;
  Pairs pairs;
  uint64_t bytes = 0;
  Pairs::iterator at, end;
  bool is_descending = false;
};

TEST(StoreSizeTest, IsExactForASmallStore) {
  SampledStore store;
  EXPECT_EQ(store.Estimate(), 0U);
  for (uint64_t revision = 2; revision < 500; ++revision) store.Put(revision, revision);

  EXPECT_EQ(store.Estimate(), store.bytes);
}

TEST(StoreSizeTest, IsCloseDespiteCompactedHistoryAndARevisionBump) {
  SampledStore store;
  for (uint64_t revision = 2; revision < 1'000'000; revision += 50) store.Put(revision, 300);
  for (uint64_t i = 0; i < 100'000; ++i) store.Put(1'000'000'000'000 + i, i % 200);

  EXPECT_NEAR(static_cast<double>(store.Estimate()) / static_cast<double>(store.bytes), 1, 0.05);
}

}  // namespace
}  // namespace keyway
