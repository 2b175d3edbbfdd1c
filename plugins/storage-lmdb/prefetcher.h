// SPDX-License-Identifier: Apache-2.0
//
// Asks Linux for pages of the store's file before they are touched.
//
// The map is marked as randomly accessed, so a page that is not in the page cache costs one disk read, and the
// thread waits for it. A prefetcher turns the pages of a large value into one read, and reads ahead while the
// accesses ascend through the file.
#pragma once

#include <lmdb.h>

#include <cstdint>
#include <span>

#include "scanned_pages.h"

namespace keyway::storage_lmdb {

// Follows one reader. Not thread-safe. It never touches the map, and it ignores addresses outside the map.
class Prefetcher {
 public:
  Prefetcher() = default;
  Prefetcher(int file, std::span<const uint8_t> map, uint32_t page_bytes, ScannedPages* maybe_scanned)
      : file_(file), map_(map), page_bytes_(page_bytes), maybe_scanned_(maybe_scanned) {}

  // Returns whether LMDB stores `value` on overflow pages, outside the leaf page.
  bool IsLarge(const MDB_val& value) const { return value.mv_size > page_bytes_ / 2; }
  // Announces that all of `value` is read next.
  void WillRead(const MDB_val& value);
  // Announces that `value` is deleted soon. LMDB reads the header on its first page for that.
  void WillDelete(const MDB_val& value) const;
  // Announces that the page with this number is read soon.
  void WillReadPage(uint64_t page) const { Request(page * page_bytes_, (page + 1) * page_bytes_); }

 private:
  // A series of ascending accesses. All fields are in bytes, and the first two are file offsets.
  struct Run {
    uint64_t last_end = 0;
    uint64_t requested_end = 0;
    uint64_t length = 0;
  };

  uint64_t OffsetOf(const MDB_val& value) const;
  void Request(uint64_t begin, uint64_t end) const;

  int file_ = -1;
  std::span<const uint8_t> map_;
  uint32_t page_bytes_ = 0;
  ScannedPages* maybe_scanned_ = nullptr;  // Not owned. It records the requests of a scan.
  // Leaf pages and overflow pages may come from different parts of the file.
  Run leaves_, overflows_;
};

}  // namespace keyway::storage_lmdb
