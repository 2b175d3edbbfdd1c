// SPDX-License-Identifier: Apache-2.0
//
// Prefetching of requests. Another thread wrote them, so each pointer on the way to a key is a cache miss. A loop over
// requests applies each step one iteration before the next step follows its pointer.
#pragma once

#include "kernel/base/prefetch.h"
#include "keyway/kernel.h"

namespace keyway::core {

// Returns the first operation of a transaction's success branch, or null for any other request.
inline const kw_op* FindFirstOp(const kw_request& request) {
  if (request.kind != KW_REQ_TXN || request.size < sizeof(kw_txn_request)) return nullptr;
  const kw_txn& txn = reinterpret_cast<const kw_txn_request&>(request).txn;
  return txn.then_count == 0 ? nullptr : txn.then_ops;
}

inline void PrefetchFirstOp(const kw_request& request) {
  if (const kw_op* op = FindFirstOp(request)) PrefetchBytes(op, sizeof *op);
}

inline void PrefetchFirstPut(const kw_request& request) {
  const kw_op* const op = FindFirstOp(request);
  if (op == nullptr || op->kind != KW_OP_PUT) return;
  PrefetchBytes(op->key.ptr, op->key.len);
  PrefetchBytes(op->value.ptr, op->value.len);
}

}  // namespace keyway::core
