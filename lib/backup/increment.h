// SPDX-License-Identifier: Apache-2.0
//
// An increment has only the records since another backup, and all else whole. It begins with a page of its own, so that
// nobody takes it for a database:
//
//   "keyway increment 1\n" | SHA-256 of what the other backup has before its own | i64 little-endian: where that one ends |
//   zeros up to 4096 bytes
//
// Its first records are those that the other one ends with, and keyway/backup_proof.hpp proves that it continues that
// backup. Behind a backup of either kind is the SHA-256 of all of it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <string>
#include <string_view>

namespace keyway {

inline constexpr std::string_view kIncrementMark = "keyway increment 1\n";
inline constexpr size_t kIncrementHeadBytes = 4096;
inline constexpr size_t kBackupDigestBytes = 32;

// Whether a file of this size can be a backup: whole pages, of which the smallest database has four, and the checksum.
inline bool IsBackupSize(uint64_t bytes) {
  constexpr uint64_t kPageBytes = 4096;
  return bytes >= 4 * kPageBytes + kBackupDigestBytes && bytes % kPageBytes == kBackupDigestBytes;
}

// `base_digest` has kBackupDigestBytes: without, nobody could add the increment to anything.
inline std::string IncrementHead(std::string_view base_digest, int64_t base_end) {
  if (base_digest.size() != kBackupDigestBytes) std::abort();
  std::string head(kIncrementMark);
  head += base_digest;
  for (int shift = 0; shift < 64; shift += 8) head += static_cast<char>(base_end >> shift);
  head.resize(kIncrementHeadBytes);
  return head;
}

}  // namespace keyway
