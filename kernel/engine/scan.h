// SPDX-License-Identifier: Apache-2.0
//
// Reads whole tables of the engine. Not on [core].
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <string_view>

#include "kernel/engine/store_plugin.h"

namespace keyway::core {

using VisitPair = std::function<bool(std::string_view key, std::string_view value)>;

// Visits the pairs of a table in order until `visit` returns false. False with `error` set if the engine fails.
bool ScanTable(const StorePlugin& store, uint32_t table, std::string* error, const VisitPair& visit,
               int32_t* maybe_code = nullptr);
// The same within a view, from a key on.
bool ScanView(const StorePlugin& store, kw_kv_view* view, uint32_t table, std::string* error,
              const VisitPair& visit, int32_t* maybe_code = nullptr,
              std::string_view begin = std::string_view("\0", 1));

// As ScanTable() of the revisions, but goes on behind what the engine cannot read or gives out of place, and calls `gap`
// for each such place: the keys that are visited ascend.
// False if it fails for another reason than damage. `maybe_next` is shown some pairs before they are visited.
// All three are called on the calling thread, while a large table is read ahead on another.
bool ScanReadable(const StorePlugin& store, std::string* error,
                  const std::function<void(std::string_view key, std::string_view value)>& visit,
                  const std::function<void(std::string_view why)>& gap,
                  const std::function<void(std::span<const kw_kv_pair>)>& maybe_next = nullptr);

}  // namespace keyway::core
