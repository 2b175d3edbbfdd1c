// SPDX-License-Identifier: Apache-2.0
//
// The long ranges of a transaction that has ended: each is read as of its own place among the changes. No state depends
// on them, so no other transaction has to wait until they are read.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "kernel/base/reply.h"
#include "kernel/mvcc/mvcc.h"
#include "kernel/mvcc/range_scan.h"

namespace keyway::mvcc {

struct LateRange {
  kw_range range;        // Its slices are the reply's.
  Revision end;          // What was changed before it is read.
  kw_op_result* result;  // Of the reply, too.
};

class LateRanges {
 public:
  // `mvcc` and `reply` outlive this. No CompactStep() may go beyond revision() meanwhile.
  LateRanges(Mvcc* mvcc, std::vector<LateRange> ranges, Reply* reply);
  LateRanges(const LateRanges&) = delete;
  LateRanges& operator=(const LateRanges&) = delete;

  // As RangeReader's.
  Progress Step(size_t keys_max);
  const std::vector<Revision>& missing() const { return scan_->missing(); }
  void Resume(std::vector<SharedBytes> records) { is_lost_ = !scan_->Resume(std::move(records)); }
  Outcome outcome() const { return is_lost_ ? Failure(KW_DETAIL_CORRUPT) : Outcome{}; }
  // The oldest at which it reads.
  int64_t revision() const { return revision_; }
  size_t range_count() const { return ranges_.size(); }
  // Whether it reads two records at most, as the transaction that takes a lock does.
  bool is_small() const;

 private:
  Mvcc* const mvcc_;
  const std::vector<LateRange> ranges_;
  Reply* const reply_;
  int64_t revision_;
  size_t next_ = 0;                // Of the ranges,
  std::optional<RangeScan> scan_;  // and its scan, once it has begun.
  bool is_lost_ = false;
};

}  // namespace keyway::mvcc
