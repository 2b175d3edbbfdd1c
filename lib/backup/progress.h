// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <functional>
#include <string_view>

namespace keyway {

// Receives the progress of a long operation, on the thread that runs it. `phase` is a verb such as "verifying".
// `total_bytes` is 0 if it is unknown. An empty phase clears the display, before other output.
using ProgressCallback =
    std::function<void(std::string_view phase, uint64_t done_bytes, uint64_t total_bytes)>;

}  // namespace keyway
