// SPDX-License-Identifier: Apache-2.0
//
// Reads a cursor on a thread of its own while the caller works on what was read before: at a start, reading the records
// and indexing them are of a size, and nothing else runs.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>

#include "kernel/engine/store_plugin.h"

namespace keyway::core {

// Gives all that is left of `cursor` to `take`, in order, on the calling thread; the pairs live for that call and are
// never none. Asks the engine for `capacity` pairs at a time, and holds copies of 9 MiB at most.
// Returns the code of the last cursor_next, with `failure` filled, after all that came before it was taken. Not on [core].
int32_t ReadAhead(const StorePlugin& store, kw_kv_cursor* cursor, size_t capacity,
                  const std::function<void(std::span<const kw_kv_pair>)>& take, kw_error* failure);

}  // namespace keyway::core
