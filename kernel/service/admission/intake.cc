// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/admission/intake.h"

#include <algorithm>
#include <span>

#include "kernel/mvcc/mvcc.h"
#include "kernel/service/verbs.h"

namespace keyway::core {
namespace {

using mvcc::kBytesPerKey;

constexpr size_t kSmallKeysMax = 8;

// Up to a thousand keys of a range that is compared or deleted are counted before it is proposed.
size_t BytesOf(kw_slice key, kw_slice end) {
  return key.len + (end.len == 0 ? 0 : end.len + 3 * kBytesPerKey);
}

// It has not been checked yet.
void AddBytes(const kw_txn& txn, size_t depth, size_t bytes_max, size_t* bytes) {
  *bytes += (txn.cmp_count + txn.then_count + txn.else_count) * kBytesPerKey;
  if (*bytes > bytes_max || depth > mvcc::kTxnDepthMax) return;
  for (const kw_cmp& cmp : std::span(txn.cmps, txn.cmp_count))
    *bytes += BytesOf(cmp.key, cmp.end) + cmp.value.len;
  for (const auto ops : {std::span(txn.then_ops, txn.then_count), std::span(txn.else_ops, txn.else_count)}) {
    for (const kw_op& op : ops) {
      if (op.kind == KW_OP_PUT) *bytes += op.key.len + op.value.len;
      if (op.kind == KW_OP_DELETE) *bytes += BytesOf(op.key, op.end);
      if (op.kind == KW_OP_RANGE) *bytes += op.range->key.len + op.range->end.len;
      if (op.kind == KW_OP_TXN) AddBytes(*op.txn, depth + 1, bytes_max, bytes);
    }
  }
}

// 0: it never becomes a command.
size_t WeightOf(const kw_request& request, size_t keys_max) {
  const Verb* const verb = VerbOf(request);
  if (verb == nullptr || verb->way != Way::kPropose) return 0;
  return verb->weigh == nullptr ? 1 : std::max<size_t>(verb->weigh(request, keys_max), 1);
}

}  // namespace

size_t WeightOf(const kw_txn& txn, size_t keys_max) {
  size_t bytes = 0;
  AddBytes(txn, 0, std::min(keys_max, SIZE_MAX / kBytesPerKey) * kBytesPerKey, &bytes);
  return bytes / kBytesPerKey;
}

// The large ones get less than apply does in a turn: else they would wait in the log, before the small ones. Of
// megabytes that is one, which is copied three times on its way to a follower.
void Intake::BeginTurn(size_t keys) {
  small_.keys_left = std::max<size_t>(keys, 1);
  large_.keys_left = std::max<size_t>(keys / 4, 1);
}

bool Intake::Holds(kw_request* request) {
  const size_t weight = WeightOf(*request, kSmallKeysMax);
  if (weight == 0) return false;
  Queue& queue = weight <= kSmallKeysMax ? small_ : large_;
  if (queue.keys_left == 0 || !queue.waiting.empty()) {
    queue.waiting.push_back(request);
    return true;
  }
  queue.Charge(weight <= kSmallKeysMax ? weight : WeightOf(*request, queue.keys_left));
  return false;
}

kw_request* Intake::Next() {
  for (Queue* queue : {&small_, &large_}) {
    if (queue->keys_left == 0 || queue->waiting.empty()) continue;
    kw_request* const request = queue->waiting.front();
    queue->waiting.pop_front();
    queue->Charge(WeightOf(*request, queue->keys_left));
    was_small_ = queue == &small_;
    return request;
  }
  return nullptr;
}

}  // namespace keyway::core
