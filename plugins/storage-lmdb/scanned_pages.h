// SPDX-License-Identifier: Apache-2.0
//
// Keeps scrubs, backups and other long scans from filling the page cache. It records the pages that cursors have brought
// in from the disk, and evicts all but the newest of them. Pages that were cached before the scan stay.
#pragma once

#include <cstdint>
#include <deque>
#include <mutex>
#include <span>

namespace keyway::storage_lmdb {

// Thread-safe.
class ScannedPages {
 public:
  // A short scan, such as that of a watch that catches up, may be repeated soon.
  static constexpr uint64_t kKeptBytes = uint64_t{32} << 20;

  // Records the uncached pages among the bytes [begin, end) of `map`. Call it before they are requested.
  void RecordUncached(std::span<const uint8_t> map, uint64_t begin, uint64_t end);
  // Evicts the recorded pages beyond kKeptBytes. Linux keeps those that are still mapped.
  void EvictOldest(int file);

 private:
  struct Range {
    uint64_t begin, end;
  };

  std::mutex mutex_;  // Guards what follows.
  std::deque<Range> ranges_;
  uint64_t bytes_ = 0;
};

}  // namespace keyway::storage_lmdb
