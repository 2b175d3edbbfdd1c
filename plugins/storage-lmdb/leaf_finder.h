// SPDX-License-Identifier: Apache-2.0
//
// Finds the leaf page of a key without reading that page, so that the leaves of many keys can be requested from the disk
// together. LMDB has no call for this, and would wait for one leaf after the other. file_check.h describes the format.
//
// The result is only a hint. A damaged tree gives a wrong page or none.
#pragma once

#include <lmdb.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

namespace keyway::storage_lmdb {

// All functions read the map, so they must run within Guarded().
class LeafFinder {
 public:
  // In a write transaction, it searches the tree of the last commit.
  LeafFinder(MDB_txn* transaction, uint32_t table, std::span<const uint8_t> map, uint32_t page_bytes);

  // Returns the page number.
  std::optional<uint64_t> Find(std::string_view key) const;

 private:
  std::span<const uint8_t> map_;
  uint32_t page_bytes_;
  uint64_t root_ = 0;
  uint16_t depth_ = 0;
};

}  // namespace keyway::storage_lmdb
