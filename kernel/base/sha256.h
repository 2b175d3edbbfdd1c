// SPDX-License-Identifier: Apache-2.0
//
// SHA-256 (FIPS 180-4), here since the kernel links no library that has it.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace keyway {

class Sha256 {
 public:
  explicit Sha256(std::string_view start = {}) { Add(start.data(), start.size()); }
  void Add(const void* bytes, size_t count);
  // These return the digest of all that was added. Call only one of them, once.
  std::string Bytes();
  std::string Hex();

 private:
  void AddBlock(const uint8_t* block);

  std::array<uint32_t, 8> state_ = {0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a,
                                    0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19};
  std::array<uint8_t, 64> block_;  // Its first `bytes_ % 64` bytes wait for the others.
  uint64_t bytes_ = 0;
};

}  // namespace keyway
