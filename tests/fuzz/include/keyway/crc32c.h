// SPDX-License-Identifier: Apache-2.0
//
// Replaces the SDK's CRC-32C in the fuzz targets. Every checksum is zero, so a mutated input still reaches the parser
// behind the checksum.
#pragma once

#include <cstddef>
#include <cstdint>

// NOLINTNEXTLINE(readability-identifier-naming): the SDK chooses this name.
inline uint32_t kw_crc32c(uint32_t /*crc*/, const void* /*bytes*/, size_t /*size*/) { return 0; }
