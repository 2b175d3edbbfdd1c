// SPDX-License-Identifier: Apache-2.0
//
// The files of bbolt, in which etcd keeps its data. Numbers are little-endian.
//
//   file         pages of the same size. 0 and 1: what the file is, twice; the one with the higher transaction counts
//   page         u64 its number | u16 kind | u16 element count | u32 how many pages more it has | elements | their bytes
//   meta page    u32 magic | u32 version | u32 page size | u32 0 | u64 root page | u64 0 | u64 free list's page |
//                u64 page count | u64 transaction | u64 FNV-1a of the fields before
//   branch       of each child: u32 where its first key is, counted from this element | u32 key bytes | u64 page
//   leaf         of each item: u32 1 if it is a bucket | u32 where its key and value are | u32 key bytes | u32 value bytes
//   bucket       the value of an item: u64 root page | u64 sequence. With root page 0 a small leaf page follows at once
//
// The root page is that of a bucket of buckets.
// Source: go.etcd.io/bbolt 1.5, internal/common.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace keyway::bbolt {

inline constexpr size_t kPageBytes = 4096;  // Of the files that are written here.
inline constexpr uint32_t kMagic = 0xED0CDAED;
inline constexpr uint32_t kVersion = 2;
inline constexpr uint16_t kBranchPage = 1, kLeafPage = 2, kMetaPage = 4, kFreeListPage = 16;
inline constexpr uint32_t kIsBucket = 1;
inline constexpr size_t kHeadBytes = 16;     // Of a page.
inline constexpr size_t kElementBytes = 16;  // Of a branch and of a leaf.
inline constexpr size_t kBucketBytes = 16;
inline constexpr size_t kMetaBytes = 64;
inline constexpr size_t kKeyBytesMax = 32768;

inline uint64_t Fnv1a(std::string_view bytes) {
  uint64_t hash = 14695981039346656037u;
  for (const char byte : bytes) hash = (hash ^ static_cast<uint8_t>(byte)) * 1099511628211u;
  return hash;
}

}  // namespace keyway::bbolt
