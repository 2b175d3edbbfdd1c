// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <string_view>

#include "kernel/base/reply.h"
#include "kernel/state/store_format.h"

namespace keyway::core {

// Puts what SnapshotReader has read into `reply`, as kw_snapshot has it; `id` and `is_last` are told there. False: an
// item is not what was written. Not on [core].
[[nodiscard]] bool FillChunk(std::string_view items, const Applied& applied, uint64_t id, bool is_last,
                             Reply* reply);

}  // namespace keyway::core
