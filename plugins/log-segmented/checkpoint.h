// SPDX-License-Identifier: Apache-2.0
//
// A checkpoint holds the log's index as it was at the end of one segment. A start loads it and scans only the later
// segments, so a log that is retained for an unreachable member does not slow the start down. Entries of the earlier
// segments are verified when they are read.
//
// The file CHECKPOINT is written like KEPT (kept.h). After the checksum, it consists of little-endian u64 words:
//
//   version (1) | number and id of the last covered segment | crc and sequence of its last flush |
//   first index | last index | base term | then for each span: segment number | segment id | extent count |
//   and for each of its extents: first index | term | offset | bytes
//
// The file is only a cache. Recovery scans all segments if it is missing, damaged, of another version, or names segments
// that are not the present ones. A covered segment never changes, so a checkpoint stays valid however old it is, and
// while a release that ignores it uses the log.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "keyway/entry_names.hpp"
#include "log_index.h"
#include "segment_format.h"

namespace keyway::log_segmented {

inline constexpr const char* kCheckpointName = entry_names::kCache;
// A checkpoint is taken at this distance, and written when the next one is taken. A start thus always verifies the newest
// entries, which the store may not have applied yet.
inline constexpr uint64_t kCheckpointIntervalBytes = uint64_t{128} << 20;

struct Checkpoint {
  SegmentHeader segment;  // The last covered one. `file_bytes` is not stored.
  Chain chain;
  LogIndex index;
};

std::vector<uint8_t> EncodeCheckpoint(const SegmentHeader& segment, Chain chain, const LogIndex& index);

// `segments` are the segments of the log, with consecutive numbers. The index refers to them, and to placeholders without
// a file for segments that were dropped later. Returns nothing unless the checkpoint belongs to these segments and leaves
// the last one uncovered.
std::optional<Checkpoint> DecodeCheckpoint(std::span<const uint8_t> bytes,
                                           std::span<const SegmentRef> segments);

}  // namespace keyway::log_segmented
