// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/txn_plan.h"

#include <algorithm>
#include <optional>

#include "kernel/base/check.h"

namespace keyway::mvcc {
namespace {

void Charge(size_t keys, size_t* keys_left) { *keys_left -= std::min(*keys_left, keys); }

bool Holds(const kw_cmp& cmp, int order) {
  switch (cmp.relation) {
    case KW_CMP_EQUAL:
      return order == 0;
    case KW_CMP_NOT_EQUAL:
      return order != 0;
    case KW_CMP_GREATER:
      return order > 0;
    case KW_CMP_LESS:
      return order < 0;
    default:
      return true;
  }
}

int Order(int64_t a, int64_t b) { return a < b ? -1 : a > b ? 1 : 0; }

// Of a key without a version the numbers are 0, and its value compares with nothing.
bool AbsentHolds(const kw_cmp& cmp) {
  if (cmp.target == KW_CMP_VALUE) return false;
  return Holds(cmp, cmp.target > KW_CMP_LEASE ? 0 : Order(0, cmp.number));
}

}  // namespace

TxnPlan::TxnPlan(Mvcc* mvcc, const kw_txn& txn, int64_t revision, RunRecords* records, Reply* maybe_reply)
    : mvcc_(mvcc),
      txn_(txn),
      revision_(revision),
      records_(records),
      maybe_reply_(maybe_reply),
      maybe_txn_(&txn_),
      maybe_result_(maybe_reply == nullptr ? nullptr : &root_) {}

Progress TxnPlan::Step(size_t* keys_left) {
  for (; maybe_txn_ != nullptr; ListOps()) {
    switch (Decide(keys_left)) {
      case Verdict::kHolds:
        Take(true);
        break;
      case Verdict::kFails:
        Take(false);
        break;
      case Verdict::kMore:
        return Progress::kMore;
      case Verdict::kBlocked:
        return Progress::kBlocked;
    }
  }
  return Progress::kDone;
}

void TxnPlan::Take(bool then_side) {
  const kw_txn& txn = *maybe_txn_;
  const kw_op* ops = then_side ? txn.then_ops : txn.else_ops;
  const size_t count = then_side ? txn.then_count : txn.else_count;
  kw_op_result* results = nullptr;
  if (maybe_result_ != nullptr) {
    results = maybe_reply_->arena.NewArray<kw_op_result>(count);
    maybe_result_->kind = KW_OP_TXN;
    maybe_result_->flags = then_side ? KW_RESULT_SUCCEEDED : 0;
    maybe_result_->nested = results;
    maybe_result_->nested_count = count;
  }
  branches_.push_back({ops, ops + count, results});
  maybe_txn_ = nullptr;
  records_->DropAll();
}

// Up to the next nested txn, which must be decided first.
void TxnPlan::ListOps() {
  while (!branches_.empty()) {
    Branch& branch = branches_.back();
    if (branch.next == branch.end) {
      branches_.pop_back();
      continue;
    }
    const kw_op* op = branch.next++;
    kw_op_result* result = branch.maybe_results == nullptr ? nullptr : branch.maybe_results++;
    if (op->kind == KW_OP_TXN) {
      maybe_txn_ = op->txn;
      maybe_result_ = result;
      compare_ = 0;
      return;
    }
    if (result != nullptr) result->kind = op->kind;
    ops_.push_back({op, result});
  }
}

TxnPlan::Verdict TxnPlan::Decide(size_t* keys_left) {
  for (; compare_ < maybe_txn_->cmp_count; ++compare_) {
    if (*keys_left == 0) return Verdict::kMore;
    const kw_cmp& cmp = maybe_txn_->cmps[compare_];
    const Verdict verdict = Compare(cmp, keys_left);
    if (verdict == Verdict::kBlocked && cmp.end.len == 0) {
      records_->DropAll();
      WantFrom(compare_ + 1);
    }
    if (verdict != Verdict::kHolds) return verdict;
  }
  return Verdict::kHolds;
}

// One read for the values of single keys up to the next range, not one after the other.
void TxnPlan::WantFrom(size_t compare) {
  for (; compare < maybe_txn_->cmp_count; ++compare) {
    const kw_cmp& cmp = maybe_txn_->cmps[compare];
    if (cmp.end.len != 0) return;
    if (cmp.target != KW_CMP_VALUE) continue;
    const std::optional<Item> item = mvcc_->index_.Find(ToView(cmp.key));
    VersionInfo info;
    if (item.has_value() && item->At(revision_, &info)) records_->Want(*item, info.revision);
  }
}

TxnPlan::Verdict TxnPlan::Compare(const kw_cmp& cmp, size_t* keys_left) {
  if (cmp.end.len != 0) return CompareRange(cmp, keys_left);
  Charge(1 + cmp.key.len / kBytesPerKey, keys_left);
  const std::optional<Item> item = mvcc_->index_.Find(ToView(cmp.key));
  VersionInfo info;
  if (item.has_value() && item->At(revision_, &info)) return CompareKey(cmp, *item, info, keys_left);
  return AbsentHolds(cmp) ? Verdict::kHolds : Verdict::kFails;
}

// All keys must satisfy it. Behind the first one whose record is missing, only what else is missing counts.
TxnPlan::Verdict TxnPlan::CompareRange(const kw_cmp& cmp, size_t* keys_left) {
  if (!in_range_) records_->DropAll();
  KeyIndex::Span span =
      mvcc_->index_.SpanOf(in_range_ ? std::string_view(cursor_) : ToView(cmp.key), ToView(cmp.end));
  const KeyIndex& index = mvcc_->index_;
  std::optional<Position> blocked;
  const size_t keys_max = *keys_left;
  for (Position at = span.begin; at != span.end; at = index.Next(at), Charge(1, keys_left)) {
    if (*keys_left == 0) {
      if (blocked.has_value()) break;
      index.CopyKey(at, &cursor_);
      in_range_ = true;
      return Verdict::kMore;
    }
    VersionInfo info;
    const Item item = index.ItemAt(at);
    if (!item.At(revision_, &info)) continue;
    const Verdict verdict = CompareKey(cmp, item, info, keys_left);
    if (blocked.has_value()) continue;
    if (verdict == Verdict::kBlocked) {
      blocked = at;
      *keys_left = keys_max;  // A read of the engine is for a whole step, however far this one has come.
      continue;
    }
    records_->Drop(info.revision);
    found_ = true;
    if (verdict == Verdict::kHolds) continue;
    in_range_ = found_ = false;
    return verdict;
  }
  if (blocked.has_value()) {
    index.CopyKey(*blocked, &cursor_);
    in_range_ = true;
    return Verdict::kBlocked;
  }
  const bool holds = found_ || AbsentHolds(cmp);
  in_range_ = found_ = false;
  return holds ? Verdict::kHolds : Verdict::kFails;
}

TxnPlan::Verdict TxnPlan::CompareKey(const kw_cmp& cmp, const Item& item, const VersionInfo& info,
                                     size_t* keys_left) {
  int order = 0;
  switch (cmp.target) {
    case KW_CMP_VERSION:
      order = Order(info.version, cmp.number);
      break;
    case KW_CMP_CREATE:
      order = Order(info.create_revision, cmp.number);
      break;
    case KW_CMP_MOD:
      order = Order(info.revision.main, cmp.number);
      break;
    case KW_CMP_LEASE:
    case KW_CMP_VALUE: {
      // The index knows the lease of the newest version only.
      if (cmp.target == KW_CMP_LEASE && info.revision == item.revision()) {
        order = Order(item.lease(), cmp.number);
        break;
      }
      const SharedBytes record = records_->Find(item, info.revision);
      if (record.has_value()) keys_of_record_ = record.size() / kBytesPerKey;
      Charge(keys_of_record_, keys_left);
      if (!record.has_value()) {
        records_->Want(item, info.revision);
        return Verdict::kBlocked;
      }
      RecordFields fields;
      KW_CHECK(DecodeRecord(record.view(), &fields));
      order = cmp.target == KW_CMP_LEASE ? Order(fields.lease, cmp.number)
                                         : fields.value.compare(ToView(cmp.value));
      break;
    }
    default:
      break;
  }
  return Holds(cmp, order) ? Verdict::kHolds : Verdict::kFails;
}

}  // namespace keyway::mvcc
