// SPDX-License-Identifier: Apache-2.0
//
// Prefetching that the compiler keeps. GCC concludes that a function which only calls __builtin_prefetch has no effect,
// and deletes the calls to it.
#pragma once

#include <algorithm>
#include <cstddef>

namespace keyway {

// `address` need not be valid.
inline void PrefetchLine(const void* address) {
  __builtin_prefetch(address);
  asm volatile("");
}

inline void PrefetchBytes(const void* begin, size_t size) {
  constexpr size_t kLineBytes = 64, kBytesMax = 512;  // The processor continues a longer run by itself.
  if (size == 0) return;
  size = std::min(size, kBytesMax);
  const char* const bytes = static_cast<const char*>(begin);
  for (size_t at = 0; at < size; at += kLineBytes) PrefetchLine(bytes + at);
  PrefetchLine(bytes + size - 1);
}

}  // namespace keyway
