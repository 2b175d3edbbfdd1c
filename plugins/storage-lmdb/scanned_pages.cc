// SPDX-License-Identifier: Apache-2.0
#include "scanned_pages.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/types.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <mutex>
#include <span>

namespace keyway::storage_lmdb {

void ScannedPages::RecordUncached(std::span<const uint8_t> map, uint64_t begin, uint64_t end) {
  constexpr uint64_t kRangeBytesMax = uint64_t{4} << 20;
  const auto page_bytes = static_cast<uint64_t>(::getpagesize());
  std::array<unsigned char, 256> states = {};
  end = std::min<uint64_t>(end, map.size());
  for (uint64_t at = begin / page_bytes * page_bytes; at < end;) {
    const uint64_t pages = std::min<uint64_t>(states.size(), (end - at + page_bytes - 1) / page_bytes);
    if (::mincore(const_cast<uint8_t*>(&map[at]), pages * page_bytes, states.data()) != 0) return;
    const std::scoped_lock lock(mutex_);
    for (uint64_t page = 0; page < pages; ++page, at += page_bytes) {
      if ((states[page] & 1) != 0) continue;
      const bool continues =
          !ranges_.empty() && ranges_.back().end == at && at - ranges_.back().begin < kRangeBytesMax;
      if (!continues) ranges_.push_back({.begin = at, .end = at});
      ranges_.back().end += page_bytes;
      bytes_ += page_bytes;
    }
  }
}

void ScannedPages::EvictOldest(int file) {
  std::unique_lock lock(mutex_);
  while (bytes_ > kKeptBytes) {
    const Range range = ranges_.front();
    ranges_.pop_front();
    bytes_ -= range.end - range.begin;
    lock.unlock();
    // A failure only means that the pages stay.
    (void)::posix_fadvise(file, static_cast<off_t>(range.begin), static_cast<off_t>(range.end - range.begin),
                          POSIX_FADV_DONTNEED);
    lock.lock();
  }
}

}  // namespace keyway::storage_lmdb
