// SPDX-License-Identifier: Apache-2.0
//
// The index checkpoint in the engine's table 6. It is local to the member, and a start can always do without it.
//
//   "m"            the manifest: u8 layout version, bytes Applied, u64 base revision, u64 tail digest,
//                  u64 segments digest, u64 records digest, CRC-32C
//   "h" id u64 BE  a segment's header: u8 is last, bytes key, u64 main, u32 sub, u32 size, u32 CRC-32C of the body
//   "s" id u64 BE  its body: kernel/mvcc/index_segment.h
//
// The segments divide the index into ranges. A range starts behind the end of the segment before it, and a body may
// still have versions in front of that, which do not count. Each segment is a copy of its range at some revision, and
// the base revision is the oldest of these. The records above the base revision are the tail. Compaction never deletes
// a record of the tail, so the segments and the tail together have every version that is not compacted.
//
// Crash cases: segments and manifest change in the same atomic batch as the "applied" item. A writer that does not
// maintain the checkpoint, such as a snapshot, a recovery or a member with checkpoints disabled, changes "applied" and
// thereby makes the manifest stale.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "kernel/mvcc/index_segment.h"

namespace keyway::core {

inline constexpr std::string_view kIndexManifestKey = "m";
inline constexpr char kSegmentHeaderTag = 'h', kSegmentBodyTag = 's';

std::string MakeSegmentKey(char tag, uint64_t id);

struct IndexManifest {
  std::string applied;  // The encoded "applied" item of the same batch.
  int64_t base_revision = 0;
  uint64_t tail_digest = 0;      // The growth of mvcc::WriteTotals::digest since the base revision.
  uint64_t segments_digest = 0;  // The sum of DigestSegment() over all segments.
  uint64_t records_digest = 0;   // The part of the state digest that covers the engine's records.
};
std::string EncodeIndexManifest(const IndexManifest& manifest);
std::optional<IndexManifest> DecodeIndexManifest(std::string_view bytes);

struct SegmentHeader {
  uint64_t id = 0;  // It is in the engine's key.
  mvcc::SegmentEnd end;
  uint32_t body_bytes = 0, body_crc32c = 0;
  // Not stored. The body may have versions in front of its range. They would count again if the segment before it
  // shrank, so this segment must be rewritten before its revision advances.
  bool is_overlapped = false;
};
std::string EncodeSegmentHeader(const SegmentHeader& header);
std::optional<SegmentHeader> DecodeSegmentHeader(std::string_view key, std::string_view value);
// Returns a hash of the whole header, and so of the body.
uint64_t DigestSegment(const SegmentHeader& header);

}  // namespace keyway::core
