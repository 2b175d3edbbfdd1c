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
               int32_t* maybe_code = nullptr, std::string_view begin = std::string_view("\0", 1));
// The same within a view.
bool ScanView(const StorePlugin& store, kw_kv_view* view, uint32_t table, std::string* error,
              const VisitPair& visit, int32_t* maybe_code = nullptr,
              std::string_view begin = std::string_view("\0", 1));

// Gives the pairs of the table of revisions from `first_main` on to `take`, as the engine gives them, some at a time and
// on the calling thread, while a large table is read ahead on another. Returns the engine's code, with `error` set unless that is KW_OK. A table
// that is damaged: salvage.h.
int32_t ScanRecords(const StorePlugin& store, std::string* error,
                    const std::function<void(std::span<const kw_kv_pair>)>& take, int64_t first_main = 0);

}  // namespace keyway::core
