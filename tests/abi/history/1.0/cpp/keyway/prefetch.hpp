// SPDX-License-Identifier: Apache-2.0
//
// What another thread has written, or what has waited for a flush, is not in this processor's cache. To miss a line
// costs as much as some hundred instructions; asked for one request ahead, it comes while that one is worked on.
#pragma once

#include <cstddef>

namespace keyway {

// Asks for the lines of so many bytes. Any address will do: none is read. [any]
inline void Prefetch(const void* begin, size_t bytes) {
  constexpr size_t kLineBytes = 64;
  if (begin == nullptr) return;
  for (size_t at = 0; at < bytes; at += kLineBytes) __builtin_prefetch(static_cast<const char*>(begin) + at);
  asm volatile("");  // Else gcc finds that its callers have no effect, and drops them.
}

}  // namespace keyway
