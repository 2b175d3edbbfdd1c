// SPDX-License-Identifier: Apache-2.0
//
// Replaces the SDK's CRC-32C in the fuzz targets. Every checksum is zero, so a mutated input still reaches the parser
// behind the checksum.
#pragma once

#include <stddef.h>
#include <stdint.h>

static inline uint32_t kw_crc32c(uint32_t crc, const void* bytes, size_t size) {
  (void)crc;
  (void)bytes;
  (void)size;
  return 0;
}
