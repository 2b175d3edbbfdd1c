// SPDX-License-Identifier: Apache-2.0
//
// Shards: a hash table in 256 parts. One of a million items takes tens of milliseconds to double, which is too long for a
// turn of the core thread. No thread safety.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>

namespace keyway {

template <typename Table>
class Shards {
 public:
  // The part for the items of this hash, of which the upper 32 bits count.
  //
  // The last part has twice the items of the first one, and those between are so spread that never many double
  // at once: log2(1 + x), nearly, of x in [0, 1).
  Table& Of(size_t hash) const {
    const uint64_t x = hash >> 32;
    const uint64_t slope = (uint64_t{1} << 32) + ((((uint64_t{1} << 32) - x) * 355) >> 10);
    return tables_[(x * slope) >> (64 - kBits)];
  }

 private:
  static constexpr int kBits = 8;

  std::unique_ptr<Table[]> tables_{new Table[size_t{1} << kBits]};
};

}  // namespace keyway
