// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>

#include "kernel/engine/store_plugin.h"
#include "kernel/state/state_digest.h"
#include "kernel/state/store_format.h"

namespace keyway::core {

// What the engine holds, as read in full, and what it should.
struct Scrubbed {
  Applied applied;
  uint64_t digest = 0;      // Sound if it is that of `applied`.
  bool is_partial = false;  // Nothing applied yet, or a snapshot is being installed.
  int32_t code = KW_OK;     // It cannot be read,
  std::string error;        // and why.
};

// Adds an item of a replicated table, as the engine has returned it, to `digest`.
void AddStoredItem(uint32_t table, std::string_view key, std::string_view value, StateDigest* digest);

// Reads the replicated tables through one view. Once `is_unwanted` it ends soon, and its result says nothing.
// Not on [core].
Scrubbed Scrub(const StorePlugin& store, const std::atomic<bool>& is_unwanted);

}  // namespace keyway::core
