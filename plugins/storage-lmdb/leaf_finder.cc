// SPDX-License-Identifier: Apache-2.0
#include "leaf_finder.h"

#include <lmdb.h>

#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <span>
#include <string_view>

#include "file_check.h"

namespace keyway::storage_lmdb {
namespace {

uint16_t LoadWord(std::span<const uint8_t> bytes, size_t at) {
  uint16_t word = 0;
  if (at + sizeof word <= bytes.size()) std::memcpy(&word, &bytes[at], sizeof word);
  return word;
}

// Returns the child of a branch page that covers `key`, or nothing if `page` is no valid branch page.
std::optional<uint64_t> FindChild(std::span<const uint8_t> page, std::string_view key) {
  constexpr size_t kPageHeaderBytes = 16;
  constexpr size_t kNodeHeaderBytes = 8;
  constexpr uint16_t kBranchFlag = 1;
  const size_t lower = LoadWord(page, 12);
  if ((LoadWord(page, 10) & kBranchFlag) == 0 || lower <= kPageHeaderBytes) return std::nullopt;
  const auto node_at = [&](size_t index) -> size_t { return LoadWord(page, kPageHeaderBytes + (2 * index)); };
  // The first node has no key, and covers everything below the second.
  size_t low = 0;
  for (size_t high = (lower - kPageHeaderBytes) / 2; low + 1 < high;) {
    const size_t middle = (low + high) / 2;
    const size_t begin = node_at(middle) + kNodeHeaderBytes;
    const size_t bytes = LoadWord(page, node_at(middle) + 6);
    if (begin + bytes > page.size()) return std::nullopt;
    const std::string_view first_key(reinterpret_cast<const char*>(page.data() + begin), bytes);
    (first_key <= key ? low : high) = middle;
  }
  const size_t node = node_at(low);
  return LoadWord(page, node) | (uint64_t{LoadWord(page, node + 2)} << 16) |
         (uint64_t{LoadWord(page, node + 4)} << 32);
}

}  // namespace

LeafFinder::LeafFinder(MDB_txn* transaction, uint32_t table, std::span<const uint8_t> map,
                       uint32_t page_bytes)
    : map_(map), page_bytes_(page_bytes) {
  constexpr MDB_dbi kListOfTables = 1;
  char name = static_cast<char>('0' + table);
  MDB_val key = {1, &name};
  MDB_val value = {};
  TreeRecord tree = {};
  if (mdb_get(transaction, kListOfTables, &key, &value) != 0 || value.mv_size != tree.size()) return;
  std::memcpy(tree.data(), value.mv_data, tree.size());
  depth_ = LoadWord(tree, 6);
  std::memcpy(&root_, &tree[40], sizeof root_);
}

std::optional<uint64_t> LeafFinder::Find(std::string_view key) const {
  constexpr uint16_t kDepthMax = 32;  // LMDB's own limit.
  if (depth_ == 0 || depth_ > kDepthMax) return std::nullopt;
  std::optional<uint64_t> page = root_;
  for (uint16_t level = 1; page.has_value() && *page < map_.size() / page_bytes_; ++level) {
    if (level == depth_) return page;
    page = FindChild(map_.subspan(*page * page_bytes_, page_bytes_), key);
  }
  return std::nullopt;
}

}  // namespace keyway::storage_lmdb
