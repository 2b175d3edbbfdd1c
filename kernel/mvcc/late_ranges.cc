// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/late_ranges.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"

namespace keyway::mvcc {

LateRanges::LateRanges(Mvcc* mvcc, std::vector<LateRange> ranges, Reply* reply)
    : mvcc_(mvcc), ranges_(std::move(ranges)), reply_(reply), revision_(mvcc->revision()) {
  KW_CHECK(!ranges_.empty());
  // A range within the changes of a revision needs what was there before that.
  for (const LateRange& late : ranges_) revision_ = std::min(revision_, late.end.main - 1);
}

bool LateRanges::is_small() const {
  return ranges_.size() <= 2 && std::all_of(ranges_.begin(), ranges_.end(), [](const LateRange& late) {
           const kw_range& range = late.range;
           return (range.flags & KW_RANGE_COUNT_ONLY) != 0 ||
                  (range.limit == 1 && range.sort_target != KW_SORT_VALUE);
         });
}

Progress LateRanges::Step(size_t keys_max) {
  if (is_lost_) return Progress::kDone;
  for (size_t keys_left = std::max<size_t>(keys_max, 1); next_ < ranges_.size(); ++next_) {
    if (keys_left == 0) return Progress::kMore;
    const LateRange& late = ranges_[next_];
    if (!scan_.has_value()) scan_.emplace(mvcc_, late.range, late.end, reply_);
    const Progress progress = scan_->Step(keys_left);
    if (progress != Progress::kDone) return progress;
    keys_left = scan_->keys_left();
    scan_->Finish(late.result);
    scan_.reset();
  }
  return Progress::kDone;
}

}  // namespace keyway::mvcc
