// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/range_reader.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"

namespace keyway::mvcc {

// With compactions close behind each other a range would begin anew for ever: each time it takes larger steps.
constexpr uint32_t kDoublingsMax = 5;

Progress RangeReader::Step(size_t keys_max) {
  if (lost_) {
    outcome_ = Failure(KW_DETAIL_CORRUPT);
    return Progress::kDone;
  }
  if (scan_.has_value() && IsStale()) {
    if (range_.revision > 0) {
      outcome_ = Failure(KW_DETAIL_COMPACTED);
      return Progress::kDone;
    }
    if (!scan_->Discard(keys_max)) return Progress::kMore;
    scan_.reset();
    ++restarts_;
  }
  keys_max <<= std::min(restarts_, kDoublingsMax);
  if (!scan_.has_value()) {
    if (!DropHeld(keys_max, reply_)) return Progress::kMore;
    if (ReadCachedKey(mvcc_, range_, reply_)) return Progress::kDone;
    outcome_ = Pin();
    if (!outcome_.ok()) return Progress::kDone;
  }
  const Progress progress = scan_->Step(keys_max);
  if (progress == Progress::kDone) {
    kw_op_result* result = reply_->arena.New<kw_op_result>();
    scan_->Finish(result);
    reply_->results = result;
    reply_->result_count = 1;
    reply_->revision = pinned_;
  }
  return progress;
}

bool RangeReader::ReadCachedKey(Mvcc* mvcc, const kw_range& range, Reply* reply) {
  constexpr int kOtherFlags = KW_RANGE_KEYS_ONLY | KW_RANGE_COUNT_ONLY;
  if (range.end.len != 0 || range.revision > 0 || (range.flags & kOtherFlags) || HasFilters(range)) {
    return false;
  }
  Item item = mvcc->index_.FindOrNew(ToView(range.key));
  // A transaction that has not ended yet has changed it.
  if (item.revision().main > mvcc->revision()) return false;
  const bool found = item.is_live();
  const SharedBytes* const record = found ? mvcc->UseNewest(&item) : nullptr;
  if (found && record == nullptr) return false;

  kw_op_result* result = reply->arena.New<kw_op_result>();
  result->kind = KW_OP_RANGE;
  if (found) {
    reply->held.push_back(*record);
    kw_slice* slice = reply->arena.New<kw_slice>();
    *slice = record->slice();
    result->records = slice;
    result->record_count = 1;
    result->count = range.flags & KW_RANGE_NO_COUNT ? 0 : 1;
  }
  reply->results = result;
  reply->result_count = 1;
  reply->revision = mvcc->revision();
  return true;
}

Outcome RangeReader::Pin() {
  if (range_.revision > mvcc_->revision()) return Failure(KW_DETAIL_FUTURE_REVISION);
  if (range_.revision > 0 && range_.revision < mvcc_->compact_revision()) {
    return Failure(KW_DETAIL_COMPACTED);
  }
  pinned_ = mvcc_->revision();
  revision_ = range_.revision > 0 ? range_.revision : pinned_;
  scan_.emplace(mvcc_, range_, Revision{revision_ + 1}, reply_);
  return {};
}

const std::vector<Revision>& RangeReader::missing() const {
  KW_CHECK(scan_.has_value());
  return scan_->missing();
}

void RangeReader::Resume(std::vector<SharedBytes> records) {
  KW_CHECK(scan_.has_value());
  // What was read of a state that is gone may be gone, too; the next step starts anew or fails.
  if (!IsStale()) lost_ = !scan_->Resume(std::move(records));
}

}  // namespace keyway::mvcc
