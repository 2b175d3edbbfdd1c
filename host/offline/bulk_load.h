// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <functional>
#include <string>

#include "host/offline/state_import.h"
#include "kernel/engine/store_plugin.h"

namespace keyway::core {

// Passes the items of `next` to `import`, which has begun, until the restored data is durable.
//
// Another thread calls `next` and encodes one batch while the calling thread writes the previous one to `store`. So at
// most two batches are in memory, and at most one is not on the disk. Returns false and sets `error` after a failure.
[[nodiscard]] bool LoadItems(const std::function<bool(std::string* item)>& next, StateImport* import,
                             const StorePlugin& store, std::string* error);

}  // namespace keyway::core
