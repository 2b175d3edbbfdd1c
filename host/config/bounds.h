// SPDX-License-Identifier: Apache-2.0
//
// Limits on the shape of a TOML file. toml++ recurses once for each part of a key, so they are checked before it runs.
#pragma once

#include <cstddef>
#include <optional>
#include <string_view>

#include "host/config/document.h"

namespace keyway {

inline constexpr size_t kTomlKeyPartsMax = 16;
inline constexpr size_t kTomlNestingMax = 16;
inline constexpr size_t kTomlItemsMax = 10000;    // Tables, keys and array elements together.
inline constexpr size_t kTomlKeyBytesMax = 1024;  // A key with the names of the tables above it.

// Returns an error if `text` exceeds the limits on key parts, nesting or items. It takes one pass
// and no memory.
std::optional<ConfigError> CheckTomlBounds(std::string_view text);

}  // namespace keyway
