// SPDX-License-Identifier: Apache-2.0
#include "kernel/base/sha256.h"

#include <algorithm>
#include <bit>
#include <cstring>

#include "kernel/base/coding.h"

namespace keyway {
namespace {

constexpr uint32_t kRoundConstants[64] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2};

}  // namespace

void Sha256::AddBlock(const uint8_t* block) {
  uint32_t words[64];
  for (int i = 0; i < 16; ++i) words[i] = ReadBigEndian32(reinterpret_cast<const char*>(block) + 4 * i);
  for (int i = 16; i < 64; ++i) {
    const uint32_t a = words[i - 15], b = words[i - 2];
    words[i] = words[i - 16] + (std::rotr(a, 7) ^ std::rotr(a, 18) ^ (a >> 3)) + words[i - 7] +
               (std::rotr(b, 17) ^ std::rotr(b, 19) ^ (b >> 10));
  }
  auto [a, b, c, d, e, f, g, h] = state_;
  for (int i = 0; i < 64; ++i) {
    const uint32_t first = h + (std::rotr(e, 6) ^ std::rotr(e, 11) ^ std::rotr(e, 25)) +
                           ((e & f) ^ (~e & g)) + kRoundConstants[i] + words[i];
    const uint32_t second =
        (std::rotr(a, 2) ^ std::rotr(a, 13) ^ std::rotr(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
    h = g, g = f, f = e, e = d + first, d = c, c = b, b = a, a = first + second;
  }
  const uint32_t added[8] = {a, b, c, d, e, f, g, h};
  for (int i = 0; i < 8; ++i) state_[i] += added[i];
}

void Sha256::Add(const void* bytes, size_t count) {
  auto* at = static_cast<const uint8_t*>(bytes);
  while (count > 0) {
    const size_t waiting = bytes_ % block_.size();
    const size_t taken = std::min(count, block_.size() - waiting);
    if (taken == block_.size()) {
      AddBlock(at);
    } else {
      std::memcpy(&block_[waiting], at, taken);
      if (waiting + taken == block_.size()) AddBlock(block_.data());
    }
    bytes_ += taken;
    at += taken;
    count -= taken;
  }
}

std::string Sha256::Bytes() {
  // A bit that is set, then zeros until the count of bits ends a block.
  const uint64_t bits = bytes_ * 8;
  uint8_t end[72] = {0x80};
  const size_t zeros = (block_.size() - 8 + block_.size() - bytes_ % block_.size() - 1) % block_.size();
  for (int i = 0; i < 8; ++i) end[1 + zeros + i] = static_cast<uint8_t>(bits >> (56 - 8 * i));
  Add(end, 1 + zeros + 8);
  std::string digest(sizeof state_, '\0');
  for (size_t i = 0; i < state_.size(); ++i) WriteBigEndian32(&digest[4 * i], state_[i]);
  return digest;
}

std::string Sha256::Hex() {
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string text;
  for (const uint8_t byte : Bytes()) text += {kDigits[byte >> 4], kDigits[byte & 15]};
  return text;
}

}  // namespace keyway
