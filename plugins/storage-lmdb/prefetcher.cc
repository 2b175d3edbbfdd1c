// SPDX-License-Identifier: Apache-2.0
#include "prefetcher.h"

#include <fcntl.h>
#include <lmdb.h>
#include <sys/types.h>

#include <algorithm>
#include <cstdint>

namespace keyway::storage_lmdb {
namespace {

// An access continues a run if it is at most this far from the previous one.
constexpr uint64_t kGapBytesMax = 64 << 10;
// A run reads ahead by its own length, between these bounds. So at most half of what it reads is wasted.
constexpr uint64_t kAheadBytesMin = 32 << 10;
constexpr uint64_t kAheadBytesMax = 4 << 20;
// Linux may ignore the part of a request that is beyond this size.
constexpr uint64_t kRequestBytesMax = 128 << 10;
// The size of a value is not trustworthy if its leaf page is damaged.
constexpr uint64_t kPrefetchedValueBytesMax = 16 << 20;

}  // namespace

void Prefetcher::WillRead(const MDB_val& value) {
  const uint64_t begin = OffsetOf(value);
  if (begin >= map_.size()) return;
  const uint64_t end = begin + std::min<uint64_t>(value.mv_size, kPrefetchedValueBytesMax);
  Run& run = IsLarge(value) ? overflows_ : leaves_;
  // A leaf page is filled from its end, so its values descend.
  const bool continues = begin + page_bytes_ >= run.last_end && begin <= run.last_end + kGapBytesMax;
  if (!continues) run = {.last_end = begin, .requested_end = begin};
  run.length += end - std::min(end, run.last_end);
  run.last_end = std::max(run.last_end, end);

  const uint64_t ahead = run.length < kAheadBytesMin ? 0 : std::min(run.length, kAheadBytesMax);
  if (ahead == 0 && !IsLarge(value)) return;  // LMDB has read the leaf page already.
  if (run.requested_end >= end + (ahead / 2)) return;
  Request(std::max(begin, run.requested_end), end + ahead);
  run.requested_end = end + ahead;
}

void Prefetcher::WillDelete(const MDB_val& value) const {
  const uint64_t begin = OffsetOf(value);
  if (IsLarge(value) && begin < map_.size()) Request(begin, begin + 1);
}

// An address below the map wraps around to an offset beyond it.
uint64_t Prefetcher::OffsetOf(const MDB_val& value) const {
  return reinterpret_cast<uintptr_t>(value.mv_data) - reinterpret_cast<uintptr_t>(map_.data());
}

void Prefetcher::Request(uint64_t begin, uint64_t end) const {
  if (maybe_scanned_ != nullptr) maybe_scanned_->RecordUncached(map_, begin, end);
  for (uint64_t at = begin; at < end; at += kRequestBytesMax) {
    // A failure only means that the pages are read when they are touched.
    (void)::posix_fadvise(file_, static_cast<off_t>(at),
                          static_cast<off_t>(std::min(kRequestBytesMax, end - at)), POSIX_FADV_WILLNEED);
  }
}

}  // namespace keyway::storage_lmdb
