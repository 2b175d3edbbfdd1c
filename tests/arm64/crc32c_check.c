/* SPDX-License-Identifier: Apache-2.0
 *
 * Compares kw_crc32c() with the portable implementation for all short sizes and alignments. It exits with status 1 on a
 * difference, or if the build does not use the ARMv8 instructions. */
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "keyway/crc32c.h"

int main(void) {
  uint8_t bytes[300];
  for (size_t i = 0; i < sizeof bytes; ++i) bytes[i] = (uint8_t)((i * 131U) + 7U);
  int failures = kw_crc32c(0, "123456789", 9) != 0xE3069283U;
  for (size_t begin = 0; begin < 8; ++begin) {
    for (size_t size = 0; begin + size <= sizeof bytes; ++size) {
      failures += kw_crc32c(42, bytes + begin, size) != ~kw_crc32c_portable(~42U, bytes + begin, size);
    }
  }
#if defined(KW_CRC32C_ARMV8)
  const int has_instructions = (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0;
#else
  const int has_instructions = 0;
#endif
  printf("%d wrong checksums, ARMv8 instructions %s\n", failures, has_instructions ? "used" : "not used");
  return failures != 0 || !has_instructions;
}
