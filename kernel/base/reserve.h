// SPDX-License-Identifier: Apache-2.0
//
// An array that a client can make long must not move a million items in one turn (docs/adr/0026).
#pragma once

#include <cstddef>
#include <vector>

namespace keyway {

// To be called before each item that is added. When `items` comes to 65,536 it gets room for all there may be, which is
// `items_max()`: what is not touched costs nothing. Returns whether that was now.
template <typename T, typename Max>
bool ReserveIfMany(std::vector<T>* items, Max items_max) {
  constexpr size_t kMany = 1u << 16;
  if (items->size() != kMany) return false;
  items->reserve(static_cast<size_t>(items_max()));
  return true;
}

}  // namespace keyway
