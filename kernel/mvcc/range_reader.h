// SPDX-License-Identifier: Apache-2.0
//
// One range, read in slices at one revision: for clients, beside whatever else goes on.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "kernel/base/reply.h"
#include "kernel/mvcc/mvcc.h"
#include "kernel/mvcc/range_scan.h"

namespace keyway::mvcc {

// Pins its revision at the first step; if that is compacted meanwhile, a range of revision 0 starts anew and any
// other fails with COMPACTED.
class RangeReader {
 public:
  // `mvcc`, the slices of `range` and `reply` outlive this.
  RangeReader(Mvcc* mvcc, const kw_range& range, Reply* reply) : mvcc_(mvcc), range_(range), reply_(reply) {}
  RangeReader(const RangeReader&) = delete;
  RangeReader& operator=(const RangeReader&) = delete;

  // The common read: one key, the newest revision, no filter. Fills `reply` as Step() would. False if that is not it, or
  // if the record is not in memory: then `reply` is as it was.
  static bool ReadCachedKey(Mvcc* mvcc, const kw_range& range, Reply* reply);

  // kDone: outcome() says how it ended; the reply has results[0], revision.
  Progress Step(size_t keys_max);
  // Of `keys_max`, what the last step left; or more.
  size_t keys_left() const { return scan_.has_value() ? scan_->keys_left() : SIZE_MAX; }
  const std::vector<Revision>& missing() const;
  // One record for each of missing(), in its order, or for the first ones: the next step names the rest. An empty
  // one: the engine has lost it (DATA_LOSS).
  void Resume(std::vector<SharedBytes> records);
  Outcome outcome() const { return outcome_; }

 private:
  Outcome Pin();
  bool IsStale() const { return revision_ < mvcc_->compact_revision(); }

  Mvcc* const mvcc_;
  const kw_range range_;
  Reply* const reply_;
  std::optional<RangeScan> scan_;  // None as long as one look at the cache is enough.
  int64_t pinned_ = 0;             // The newest revision when the scan began.
  int64_t revision_ = 0;           // What it reads at.
  uint32_t restarts_ = 0;
  bool lost_ = false;
  Outcome outcome_;
};

}  // namespace keyway::mvcc
