// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/txn_run.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"

namespace keyway::mvcc {

uint64_t MeasureDeletedValues(const Mvcc& mvcc, const kw_op& op) {
  if (op.kind != KW_OP_DELETE || (op.flags & KW_DELETE_PREV_KV) == 0 || op.end.len == 0) return 0;
  constexpr int64_t kOverheadBytes = 64;  // A record's block has a header, and three lists refer to it.
  const KeyTotals totals = mvcc.Totals(ToView(op.key), ToView(op.end));
  return totals.keys > 1 ? static_cast<uint64_t>(totals.record_bytes + (totals.keys * kOverheadBytes)) : 0;
}

TxnRun::TxnRun(Mvcc* mvcc, const kw_txn& txn, Reply* maybe_reply, uint64_t reply_bytes_max)
    : TxnRun(mvcc, /*writes=*/true, txn, maybe_reply) {
  reply_bytes_max_ = reply_bytes_max;
  mvcc_->BeginWrite();
}

TxnRun::TxnRun(ReadOnly, Mvcc* mvcc, const kw_txn& txn, Reply* reply)
    : TxnRun(mvcc, /*writes=*/false, txn, reply) {}

TxnRun::TxnRun(Mvcc* mvcc, bool writes, const kw_txn& txn, Reply* maybe_reply)
    : mvcc_(mvcc),
      writes_(writes),
      revision_(mvcc->revision()),
      maybe_reply_(maybe_reply),
      records_(mvcc),
      plan_(mvcc, txn, revision_, &records_, maybe_reply),
      lowest_revision_(revision_) {}

Progress TxnRun::Decide(size_t keys_max) {
  KW_CHECK(phase_ != Phase::kEnded);
  if (!missing_.empty()) return Progress::kBlocked;
  keys_left_ = std::max<size_t>(keys_max, 1);
  if (phase_ == Phase::kDecide) {
    const Progress progress = plan_.Step(&keys_left_);
    if (progress == Progress::kBlocked) missing_ = records_.missing();
    if (progress != Progress::kDone) return progress;
    Check();
    phase_ = Phase::kRun;
  }
  return Progress::kDone;
}

Progress TxnRun::Step(size_t keys_max) {
  if (const Progress progress = Decide(keys_max); progress != Progress::kDone) return progress;
  for (; next_ < end_; ++next_) {
    if (keys_left_ == 0) return Progress::kMore;
    const Progress progress = RunOp(plan_.ops()[next_]);
    if (progress != Progress::kDone) return progress;
  }
  End();
  return Progress::kDone;
}

void TxnRun::End() {
  phase_ = Phase::kEnded;
  if (writes_) mvcc_->Commit();
  if (!outcome_.ok() || maybe_reply_ == nullptr) return;
  const kw_op_result& root = plan_.root();
  maybe_reply_->succeeded = (root.flags & KW_RESULT_SUCCEEDED) != 0 ? 1 : 0;
  maybe_reply_->results = root.nested;
  maybe_reply_->result_count = root.nested_count;
  maybe_reply_->revision = writes_ ? mvcc_->revision() : revision_;
}

// ---- checks ----

void TxnRun::Check() {
  end_ = plan_.ops().size();
  for (size_t i = 0; i < end_; ++i) {
    outcome_ = CheckOp(*plan_.ops()[i].op);
    if (outcome_.ok()) continue;
    end_ = 0;
    return;
  }
}

Outcome TxnRun::CheckOp(const kw_op& op) {
  if (op.kind == KW_OP_RANGE) return CheckRangeRevision(op.range->revision);
  KW_CHECK(writes_);
  if (op.kind != KW_OP_PUT) return {};
  if (op.lease != 0 && !mvcc_->leases_->Exists(op.lease)) return Failure(KW_DETAIL_LEASE_NOT_FOUND);
  if ((op.flags & (KW_PUT_IGNORE_VALUE | KW_PUT_IGNORE_LEASE)) == 0) return {};
  return mvcc_->index_.FindOrNew(ToView(op.key)).is_live() ? Outcome() : Failure(KW_DETAIL_KEY_NOT_FOUND);
}

// Inside a txn a negative revision counts as compacted, but for etcd's "never compacted", -1.
Outcome TxnRun::CheckRangeRevision(int64_t revision) {
  if (revision == 0) return {};
  if (revision > revision_) return Failure(KW_DETAIL_FUTURE_REVISION);
  const int64_t first = mvcc_->compact_revision() == 0 ? -1 : mvcc_->compact_revision();
  if (revision < first) return Failure(KW_DETAIL_COMPACTED);
  if (revision > 0) lowest_revision_ = std::min(lowest_revision_, revision);
  return {};
}

// ---- changes and reads ----

bool TxnRun::KeepReply(uint64_t bytes) {
  if (has_reply() && maybe_reply_->bytes() + bytes > reply_bytes_max_) {
    is_reply_abandoned_ = true;
    late_.clear();
  }
  return has_reply();
}

Progress TxnRun::RunOp(const TxnPlan::Op& op) {
  switch (op.op->kind) {
    case KW_OP_RANGE:
      return scan_.has_value() || KeepReply(0) ? Range(*op.op->range, op.maybe_result) : Progress::kDone;
    case KW_OP_PUT:
      return Put(*op.op, op.maybe_result);
    case KW_OP_DELETE:
      return Delete(*op.op, op.maybe_result);
    default:
      return Progress::kDone;  // Refused by CheckTxn(); in etcd an empty op does nothing.
  }
}

Progress TxnRun::Range(const kw_range& range, kw_op_result* result) {
  if (!scan_.has_value()) {
    const Revision latest = writes_ ? mvcc_->NextRevision() : Revision{revision_ + 1};
    const Revision end = range.revision > 0 ? Revision{range.revision + 1} : latest;
    if (IsLate(range)) {
      LateRange& late = late_.emplace_back(LateRange{range, end, result});
      late.range.key = maybe_reply_->arena.CopyOf(ToView(range.key));
      late.range.end = maybe_reply_->arena.CopyOf(ToView(range.end));
      return Progress::kDone;
    }
    scan_.emplace(mvcc_, range, end, maybe_reply_, &records_);
  }
  const Progress progress = scan_->Step(keys_left_);
  keys_left_ = scan_->keys_left();
  if (progress == Progress::kBlocked) return Block();
  if (progress == Progress::kDone) {
    scan_->Finish(result);
    scan_.reset();
  }
  return progress;
}

// Others wait for a transaction that writes.
bool TxnRun::IsLate(const kw_range& range) const {
  if (!writes_ || range.end.len == 0) return false;
  const bool needs_records = NeedsRecords(range);
  const KeyIndex::Span span = mvcc_->index_.SpanOf(ToView(range.key), ToView(range.end));
  size_t keys = 0;
  for (Position at = span.begin; at != span.end; at = mvcc_->index_.Next(at)) {
    const Item item = mvcc_->index_.ItemAt(at);
    size_t bytes = mvcc_->index_.KeySize(at);
    VersionInfo info;
    if (needs_records && item.At(range.revision > 0 ? range.revision : revision_ + 1, &info)) {
      const SharedBytes record = records_.Find(item, info.revision);
      if (!record.has_value()) return true;  // Nobody knows how large it is.
      bytes = record.size();
    }
    keys += 1 + bytes / kBytesPerKey;
    if (keys > mvcc_->txn_range_keys_) return true;
  }
  return false;
}

// For the work on one key, of which so many bytes are copied.
void TxnRun::Charge(size_t bytes) { keys_left_ -= std::min(keys_left_, 1 + bytes / kBytesPerKey); }

Progress TxnRun::Put(const kw_op& op, kw_op_result* maybe_result) {
  const std::string_view key = ToView(op.key);
  std::string_view value = ToView(op.value);
  int64_t lease = op.lease;
  const bool gives_prev = (op.flags & KW_PUT_PREV_KV) != 0 && KeepReply(0);
  const bool keeps_value = (op.flags & KW_PUT_IGNORE_VALUE) != 0;
  const bool keeps_lease = (op.flags & KW_PUT_IGNORE_LEASE) != 0;
  SharedBytes newest;
  if (gives_prev || keeps_value || keeps_lease) {
    const std::optional<Item> item = mvcc_->index_.Find(key);
    const bool exists = item.has_value() && item->is_live();
    if (exists && (gives_prev || keeps_value)) {
      records_.Want(*item, item->revision());
      if (!records_.missing().empty()) return Block();
      newest = records_.Find(*item, item->revision());
      records_.Drop(item->revision());
    }
    if (exists && keeps_lease) lease = item->lease();
  }
  if (keeps_value && newest.has_value()) {
    RecordFields fields;
    KW_CHECK(DecodeRecord(newest.view(), &fields));
    value = fields.value;
    if (maybe_reply_ != nullptr) maybe_reply_->rewritten_bytes += value.size();
  }
  Charge(key.size() + value.size());
  mvcc_->Put(key, value, lease);
  if (gives_prev && newest.has_value()) {
    kw_slice* record = maybe_reply_->arena.New<kw_slice>();
    *record = newest.slice();
    maybe_reply_->record_bytes += newest.size();
    maybe_reply_->held.push_back(std::move(newest));
    maybe_result->records = record;
    maybe_result->record_count = 1;
  }
  return Progress::kDone;
}

// Behind the first key of which a record is missing, it only looks what else is.
Progress TxnRun::Delete(const kw_op& op, kw_op_result* maybe_result) {
  if (deleted_copy_ != nullptr) return GiveDeleted(maybe_result);
  const bool gives_prev = (op.flags & KW_DELETE_PREV_KV) != 0 && has_reply() &&
                          (deleting_ || KeepReply(MeasureDeletedValues(*mvcc_, op)));
  if (op.end.len == 0) {
    --keys_left_;
    std::optional<Item> item = mvcc_->index_.Find(ToView(op.key));
    if (item.has_value() && !DeleteKey(ToView(op.key), &*item, gives_prev)) return Block();
  } else {
    const KeyIndex& index = mvcc_->index_;
    const std::string_view from = deleting_ ? std::string_view(cursor_) : ToView(op.key);
    const KeyIndex::Span span = index.SpanOf(from, ToView(op.end));
    std::optional<Position> blocked;
    const size_t keys_max = keys_left_;
    Position at = span.begin;
    for (; at != span.end && keys_left_ > 0; at = index.Next(at)) {
      Charge(index.KeySize(at));
      Item item = index.ItemAt(at);
      if (item.is_live()) index.CopyKey(at, &cursor_);
      if (DeleteKey(cursor_, &item, gives_prev) || blocked.has_value()) continue;
      blocked = at;
      keys_left_ = keys_max - 1;  // A read of the engine is for a whole step, however far this one has come.
    }
    deleting_ = blocked.has_value() || at != span.end;
    if (deleting_) index.CopyKey(blocked.value_or(at), &cursor_);
    if (blocked.has_value()) return Block();
    if (deleting_) return Progress::kMore;
  }
  return GiveDeleted(maybe_result);
}

Progress TxnRun::GiveDeleted(kw_op_result* maybe_result) {
  constexpr size_t kCopiesPerKey = 16;
  if (!deleted_.empty()) {
    if (deleted_copy_ == nullptr) deleted_copy_ = maybe_reply_->arena.NewRaw<kw_slice>(deleted_.size());
    const size_t count = std::min(deleted_.size() - copied_, (keys_left_ + 1) * kCopiesPerKey);
    std::copy_n(deleted_.data() + copied_, count, deleted_copy_ + copied_);
    copied_ += count;
    keys_left_ -= std::min(keys_left_, count / kCopiesPerKey);
    if (copied_ < deleted_.size()) return Progress::kMore;
    maybe_result->records = deleted_copy_;
    maybe_result->record_count = copied_;
    deleted_.clear();
    deleted_copy_ = nullptr;
    copied_ = 0;
  }
  if (maybe_result != nullptr) maybe_result->count = deleted_count_;
  deleted_count_ = 0;
  return Progress::kDone;
}

// False if a record is missing, its own or one before.
bool TxnRun::DeleteKey(std::string_view key, Item* item, bool gives_prev) {
  if (item->tombstone()) return true;
  if (gives_prev) {
    records_.Want(*item, item->revision());
    if (!records_.missing().empty()) return false;
    SharedBytes record = records_.Find(*item, item->revision());
    records_.Drop(item->revision());
    ReserveRecords(&deleted_, maybe_reply_, [this] { return mvcc_->index_.item_count(); });
    deleted_.push_back(record.slice());
    maybe_reply_->record_bytes += record.size();
    maybe_reply_->held.push_back(std::move(record));
  }
  mvcc_->Delete(key, item);
  ++deleted_count_;
  return true;
}

// ---- records ----

// What the next ops need of single keys, up to the next range: one read for all, not one after the other.
void TxnRun::WantAhead() {
  const size_t end = std::min(end_, next_ + 1 + kLookAhead);
  for (size_t i = next_; i < end; ++i) {
    const kw_op& op = *plan_.ops()[i].op;
    const bool is_range = op.kind == KW_OP_RANGE;
    if ((is_range ? op.range->end : op.end).len != 0) return;
    if (i == next_) continue;  // It has said what it needs.
    const std::optional<Item> item = mvcc_->index_.Find(ToView(is_range ? op.range->key : op.key));
    if (!item.has_value()) continue;
    VersionInfo info;
    if (is_range) {
      const int64_t revision = op.range->revision > 0 ? op.range->revision : revision_;
      const bool is_read = has_reply() && NeedsRecords(*op.range) && item->At(revision, &info);
      if (is_read && MatchesFilters(*op.range, info)) records_.Want(*item, info.revision);
    } else if (!item->tombstone()) {
      const uint32_t flags = op.kind == KW_OP_PUT ? KW_PUT_PREV_KV : KW_DELETE_PREV_KV;
      const bool keeps_value = op.kind == KW_OP_PUT && (op.flags & KW_PUT_IGNORE_VALUE) != 0;
      if (keeps_value || (has_reply() && (op.flags & flags) != 0)) records_.Want(*item, item->revision());
    }
  }
}

Progress TxnRun::Block() {
  WantAhead();
  if (scan_.has_value()) missing_ = scan_->missing();
  missing_.insert(missing_.end(), records_.missing().begin(), records_.missing().end());
  return Progress::kBlocked;
}

void TxnRun::Resume(std::vector<SharedBytes> records) {
  const bool is_whole = TryResume(std::move(records));
  KW_CHECK(is_whole);
}

bool TxnRun::TryResume(std::vector<SharedBytes> records) {
  KW_CHECK(!records.empty() && records.size() <= missing_.size());
  // Only the scan waits for the rest of its own.
  missing_.resize(missing_.size() - records_.missing().size());
  const size_t scanned = std::min(records.size(), missing_.size());
  missing_.erase(missing_.begin(), missing_.begin() + static_cast<ptrdiff_t>(scanned));
  if (!records_.Resume(records.data() + scanned, records.size() - scanned)) return false;
  records.resize(scanned);
  return scanned == 0 || scan_->Resume(std::move(records));
}

// ---- ReadTxnRun ----

ReadTxnRun::ReadTxnRun(Mvcc* mvcc, const kw_txn& txn, Reply* reply) : mvcc_(mvcc), txn_(txn), reply_(reply) {}

bool ReadTxnRun::IsStale() const { return run_->lowest_revision() < mvcc_->compact_revision(); }

Progress ReadTxnRun::Step(size_t keys_max) {
  if (run_.has_value() && IsStale()) {
    if (!run_->Discard(keys_max)) return Progress::kMore;
    run_.reset();
  }
  if (!run_.has_value()) {
    if (!DropHeld(keys_max, reply_)) return Progress::kMore;
    lost_ = false;
    run_.emplace(TxnRun::ReadOnly(), mvcc_, txn_, reply_);
  }
  if (lost_) {
    outcome_ = Failure(KW_DETAIL_CORRUPT);
    return Progress::kDone;
  }
  const Progress progress = run_->Step(keys_max);
  if (progress == Progress::kDone) outcome_ = run_->outcome();
  return progress;
}

const std::vector<Revision>& ReadTxnRun::missing() const {
  KW_CHECK(run_.has_value());
  return run_->missing();
}

void ReadTxnRun::Resume(std::vector<SharedBytes> records) {
  KW_CHECK(run_.has_value());
  // What was read of a state that is gone may be gone, too; the next step starts anew.
  if (!IsStale()) lost_ = !run_->TryResume(std::move(records));
}

}  // namespace keyway::mvcc
