// SPDX-License-Identifier: Apache-2.0
//
// Helpers for storage engines that inspect the operations of a batch.
#pragma once

#include "keyway/kv_store.h"

namespace keyway {

// Returns whether `op` deletes every possible key of its table. Keys are never empty.
inline bool ClearsTable(const kw_kv_op& op) {
  if (op.kind != KW_KV_DELETE_RANGE || op.value.len != 0) return false;
  return op.key.len == 0 || (op.key.len == 1 && op.key.ptr[0] == 0);
}

}  // namespace keyway
