/* SPDX-License-Identifier: Apache-2.0
 *
 * CRC-32C (Castagnoli, reflected 0x82F63B78), as in RFC 3720: kw_crc32c(0, "123456789", 9) is
 * 0xE3069283. It uses the CRC instructions of SSE4.2 or ARMv8 if the processor has them,
 * which is checked at run time. */
#ifndef KEYWAY_CRC32C_H
#define KEYWAY_CRC32C_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#if defined(__aarch64__) && defined(__AARCH64EL__) && defined(__linux__)
#include <sys/auxv.h>
#define KW_CRC32C_ARMV8 1
#endif

#ifdef __cplusplus
extern "C" {
#endif

static inline uint32_t kw_crc32c_portable(uint32_t state, const uint8_t *at, size_t size) {
  for (size_t i = 0; i < size; ++i) {
    state ^= at[i];
    for (int bit = 0; bit < 8; ++bit) state = (state >> 1) ^ (0x82F63B78u & (0u - (state & 1u)));
  }
  return state;
}

#if defined(__x86_64__)
__attribute__((target("sse4.2"))) static inline uint32_t kw_crc32c_sse42(uint32_t state, const uint8_t *at,
                                                                         size_t size) {
  uint64_t wide = state;
  for (; size >= 8; size -= 8, at += 8) {
    uint64_t word;
    memcpy(&word, at, 8);
    wide = __builtin_ia32_crc32di(wide, word);
  }
  state = (uint32_t)wide;
  if (size >= 4) {
    uint32_t word;
    memcpy(&word, at, 4);
    state = __builtin_ia32_crc32si(state, word);
    size -= 4;
    at += 4;
  }
  for (; size > 0; --size, ++at) state = __builtin_ia32_crc32qi(state, *at);
  return state;
}

#define KW_CRC32C_STRIPE_BYTES ((size_t)128)

/* One CRC instruction takes three cycles, but three can run at once. This function therefore computes three adjacent
 * stripes independently, and shifts the first two results over the rest with a carry-less multiplication. The factor for
 * a shift by n bytes is x^(8n - 33) modulo the polynomial, bit-reflected. */
__attribute__((target("sse4.2,pclmul"))) static inline uint32_t kw_crc32c_striped(uint32_t state,
                                                                                  const uint8_t *at,
                                                                                  size_t size) {
  typedef long long kw_pair __attribute__((vector_size(16)));
  const kw_pair factors = {0xb9e02b86, 0x0d3b6092}; /* two stripes, one stripe */
  const size_t block = 3 * KW_CRC32C_STRIPE_BYTES;
  for (; size >= block; size -= block, at += block) {
    uint64_t first = state, second = 0, third = 0;
    for (size_t i = 0; i < KW_CRC32C_STRIPE_BYTES; i += 8) {
      uint64_t word;
      memcpy(&word, at + i, 8);
      first = __builtin_ia32_crc32di(first, word);
      memcpy(&word, at + KW_CRC32C_STRIPE_BYTES + i, 8);
      second = __builtin_ia32_crc32di(second, word);
      memcpy(&word, at + 2 * KW_CRC32C_STRIPE_BYTES + i, 8);
      third = __builtin_ia32_crc32di(third, word);
    }
    const kw_pair both = {(long long)first, (long long)second};
    const kw_pair shifted =
        __builtin_ia32_pclmulqdq128(both, factors, 0x00) ^ __builtin_ia32_pclmulqdq128(both, factors, 0x11);
    state = (uint32_t)(__builtin_ia32_crc32di(0, (uint64_t)shifted[0]) ^ third);
  }
  return kw_crc32c_sse42(state, at, size);
}
#endif

#if defined(KW_CRC32C_ARMV8)
/* The CRC instructions are optional in ARMv8.0. The directive enables them without a compiler flag, and unlike the
 * intrinsics it is spelled the same for gcc and clang. */
static inline uint32_t kw_crc32c_armv8(uint32_t state, const uint8_t *at, size_t size) {
  for (; size >= 8; size -= 8, at += 8) {
    uint64_t word;
    memcpy(&word, at, 8);
    __asm__ volatile(".arch_extension crc\n\tcrc32cx %w0, %w0, %x1" : "+r"(state) : "r"(word));
  }
  for (; size > 0; --size, ++at) {
    const uint32_t byte = *at;
    __asm__ volatile(".arch_extension crc\n\tcrc32cb %w0, %w0, %w1" : "+r"(state) : "r"(byte));
  }
  return state;
}
#endif

/* Continues `crc` (0 to start) over `size` bytes. */
static inline uint32_t kw_crc32c(uint32_t crc, const void *bytes, size_t size) {
  const uint8_t *at = (const uint8_t *)bytes;
#if defined(__x86_64__)
  if (__builtin_cpu_supports("sse4.2")) {
    const int is_long = size >= 3 * KW_CRC32C_STRIPE_BYTES && __builtin_cpu_supports("pclmul");
    return is_long ? ~kw_crc32c_striped(~crc, at, size) : ~kw_crc32c_sse42(~crc, at, size);
  }
#elif defined(KW_CRC32C_ARMV8)
  if ((getauxval(AT_HWCAP) & HWCAP_CRC32) != 0) return ~kw_crc32c_armv8(~crc, at, size);
#endif
  return ~kw_crc32c_portable(~crc, at, size);
}

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_CRC32C_H */
