// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/txn_visits.h"

#include <algorithm>
#include <span>
#include <string_view>
#include <utility>

#include "kernel/base/bytes.h"

namespace keyway::mvcc {
namespace {

bool ReadsValues(const kw_cmp& cmp) { return cmp.target == KW_CMP_VALUE && cmp.end.len != 0; }

// `keys_left`: of those that all together may visit.
bool HoldsUp(const Mvcc& mvcc, const kw_txn& txn, size_t* keys_left) {
  const auto has_many = [&](kw_slice key, kw_slice end) {
    if (end.len == 0) return false;
    std::string next;
    *keys_left -= std::min(*keys_left, mvcc.CountKeys(ToView(key), ToView(end), *keys_left, &next));
    return !next.empty() || *keys_left == 0;
  };
  const auto holds_up = [&](const kw_op& op) {
    if (op.kind == KW_OP_TXN) return HoldsUp(mvcc, *op.txn, keys_left);
    if (op.kind == KW_OP_PUT) return (op.flags & KW_PUT_IGNORE_VALUE) != 0;
    return op.kind == KW_OP_DELETE && has_many(op.key, op.end);
  };
  return std::any_of(txn.then_ops, txn.then_ops + txn.then_count, holds_up) ||
         std::any_of(txn.else_ops, txn.else_ops + txn.else_count, holds_up) ||
         std::any_of(txn.cmps, txn.cmps + txn.cmp_count,
                     [&](const kw_cmp& cmp) { return ReadsValues(cmp) || has_many(cmp.key, cmp.end); });
}

}  // namespace

bool HoldsUpWrites(const Mvcc& mvcc, const kw_txn& txn, size_t keys_max) {
  return HoldsUp(mvcc, txn, &keys_max);
}

void FindComparedValues(const kw_txn& txn, std::vector<const kw_cmp*>* out) {
  for (const kw_cmp& cmp : std::span(txn.cmps, txn.cmp_count)) {
    if (ReadsValues(cmp)) out->push_back(&cmp);
  }
  for (const auto ops : {std::span(txn.then_ops, txn.then_count), std::span(txn.else_ops, txn.else_count)}) {
    for (const kw_op& op : ops) {
      if (op.kind == KW_OP_TXN) FindComparedValues(*op.txn, out);
    }
  }
}

void TxnVisits::Add(kw_slice key, kw_slice end) {
  if (end.len != 0) ranges_.push_back({key, end});
}

void TxnVisits::Add(const kw_txn& txn) {
  for (size_t i = 0; i < txn.cmp_count; ++i) Add(txn.cmps[i].key, txn.cmps[i].end);
  const auto add_all = [this](const kw_op* ops, size_t count) {
    for (size_t i = 0; i < count; ++i) {
      if (ops[i].kind == KW_OP_RANGE) Add(ops[i].range->key, ops[i].range->end);
      if (ops[i].kind == KW_OP_TXN) Add(*ops[i].txn);
    }
  };
  add_all(txn.then_ops, txn.then_count);
  add_all(txn.else_ops, txn.else_count);
}

bool TxnVisits::Step(const Mvcc& mvcc, size_t keys_max) {
  while (at_ < ranges_.size()) {
    if (keys_max == 0) return true;
    const std::string_view begin = next_.empty() ? ToView(ranges_[at_].key) : std::string_view(next_);
    std::string next;
    const size_t counted = mvcc.CountKeys(begin, ToView(ranges_[at_].end), keys_max, &next);
    count_ += counted;
    keys_max -= counted;
    next_ = std::move(next);
    if (next_.empty()) ++at_;
  }
  return false;
}

}  // namespace keyway::mvcc
