// SPDX-License-Identifier: Apache-2.0
//
// A key's position is its first eight bytes as a big-endian number. For a record, that is its revision. A table is
// halved repeatedly, and each part is narrowed to the keys that it holds, which skips gaps such as a revision bump.
#include "host/data/store_size.h"

#include <endian.h>

#include <algorithm>
#include <string>
#include <vector>

#include "keyway/slice.hpp"

namespace keyway {
namespace {

constexpr int kSampleDepth = 8;
constexpr size_t kSampledPairsMax = 256;
constexpr uint64_t kSampledBytesMax = 256 << 10;

// Both ends are included.
struct PositionRange {
  uint64_t first = 0, last = UINT64_MAX;
  int depth = 0;
};

struct StoreSample {
  uint64_t bytes = 0;
  uint64_t last_position = 0;
  bool is_whole = false;  // It covers its whole range.
};

std::string EncodePosition(uint64_t position) {
  const uint64_t bytes = htobe64(position);
  return {reinterpret_cast<const char*>(&bytes), sizeof bytes};
}

uint64_t DecodePosition(kw_slice key) {
  uint64_t bytes = 0;
  View(key).copy(reinterpret_cast<char*>(&bytes), sizeof bytes);
  return be64toh(bytes);
}

struct TableSampler {
  [[nodiscard]] StoreSample Read(const PositionRange& range, bool is_descending, size_t pairs_max) const {
    const std::string begin = EncodePosition(range.first);
    const std::string end = range.last == UINT64_MAX ? "" : EncodePosition(range.last + 1);
    StoreSample sample;
    kw_error error = {.size = sizeof error};
    kw_kv_cursor* cursor = nullptr;
    if (store.cursor_open(plugin, view, table, Slice(begin), Slice(end), is_descending ? 1 : 0, &cursor,
                          &error) != KW_OK) {
      return sample;
    }
    for (size_t pairs = 0; pairs < pairs_max && sample.bytes < kSampledBytesMax; ++pairs) {
      kw_kv_pair pair = {};
      size_t count = 0;
      sample.is_whole = store.cursor_next(plugin, cursor, &pair, 1, &count, &error) != KW_OK || count == 0;
      if (sample.is_whole) break;
      sample.bytes += pair.key.len + pair.value.len;
      sample.last_position = std::clamp(DecodePosition(pair.key), range.first, range.last);
    }
    store.cursor_close(plugin, cursor);
    return sample;
  }

  [[nodiscard]] double EstimateBytes() const {
    double bytes = 0;
    for (std::vector<PositionRange> rest(1); !rest.empty();) {
      PositionRange range = rest.back();
      rest.pop_back();
      const StoreSample front = Read(range, /*is_descending=*/false, 1);
      if (front.bytes == 0) continue;
      range.first = front.last_position;
      range.last = std::max(range.first, Read(range, /*is_descending=*/true, 1).last_position);
      if (range.depth < kSampleDepth && range.first != range.last) {
        const uint64_t middle = range.first + ((range.last - range.first) / 2);
        rest.push_back({range.first, middle, range.depth + 1});
        rest.push_back({middle + 1, range.last, range.depth + 1});
        continue;
      }
      const StoreSample sample = Read(range, /*is_descending=*/false, kSampledPairsMax);
      const double share = (static_cast<double>(sample.last_position - range.first) + 1) /
                           (static_cast<double>(range.last - range.first) + 1);
      bytes += static_cast<double>(sample.bytes) / (sample.is_whole ? 1 : share);
    }
    return bytes;
  }

  const kw_kv_store& store;
  kw_plugin* plugin;
  kw_kv_view* view;
  uint32_t table;
};

}  // namespace

uint64_t EstimateStoreBytes(const kw_kv_store& store, kw_plugin* plugin) {
  kw_error error = {.size = sizeof error};
  kw_kv_view* view = nullptr;
  if (store.view_open(plugin, &view, &error) != KW_OK) return 0;
  double bytes = 0;
  for (uint32_t table = 0; table < KW_KV_TABLE_COUNT; ++table) {
    bytes += TableSampler{store, plugin, view, table}.EstimateBytes();
  }
  store.view_close(plugin, view);
  constexpr double kPlausibleBytesMax = 1e15;
  return bytes < kPlausibleBytesMax ? static_cast<uint64_t>(bytes) : 0;
}

}  // namespace keyway
