// SPDX-License-Identifier: Apache-2.0
//
// A segment holds consecutive steps of a continuous backup. A step leads from one state of the cluster to a later one.
// An upload writes a segment with one step, and a merge joins segments without changing their steps.
//
//   header     "keyway segment 2\n" | u8 0, or u8 1 and a wrapped data key (keyway/cipher.hpp)
//   blocks     each: u32 little-endian size | contents, which are sealed if the header has a key
//   contents   u8 0 and whole items, or u8 1 and one zstd frame of whole items that states its expanded size
//   checksum   SHA-256 of all bytes before it
//
// Format 1 has its own number in the header, and its contents are just the items.
//
// The position of a sealed block is the SHA-256 of the header, the block's number as a little-endian u64, and a byte
// that is 1 for the last block. An item is one byte for its kind, then varints and length-prefixed bytes:
//
//   b begin    the numbers of Step, in the order of the struct | count of times, each: revision | milliseconds, both as the
//              difference from the previous entry
//   s set      bucket | key | value
//   d delete   bucket | key
//   k record   revision | sub | 1 for a tombstone | mvccpb.KeyValue
//   e end      ResumePoint: lineage | count of incarnations, each | state digest | count of hashes, each: revision | hash
//
// A step is b, any number of s and d, any number of k in ascending order, and e. A segment appears in its destination
// whole or not at all, and is never changed.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/crc32c.h"
#include "keyway/kernel.h"

namespace keyway::continuous {

inline constexpr std::string_view kSegmentPrefix = "keyway segment ";
inline constexpr uint32_t kUncompressedSegmentFormat = 1;
inline constexpr std::string_view kSegmentKeyPurpose = "backup segment";

// All revisions up to `revision` existed at `time_ms`. None after the previous entry's is known to have existed earlier.
struct RevisionTime {
  int64_t revision = 0;
  int64_t time_ms = 0;
};

struct Step {
  uint64_t number = 0;       // The first step of a chain has number 1.
  uint64_t previous_id = 0;  // It is the chain's ID in the first step.
  uint64_t id = 0;           // A random number.
  // The step has every record above this revision, up to `revision`. There may be none.
  int64_t after_revision = 0;
  int64_t revision = 0;
  int64_t compact_revision = 0;  // At the end of the step. It may be above `after_revision`.
  int64_t time_ms = 0;           // When the end state was read. A wrong clock can make it decrease.
  uint64_t raft_index = 0;
  uint64_t cluster_version = 0;
  // If this is true, the step lists all leases, users, roles and rules, and earlier ones are void. It is true in step 1.
  bool replaces_state = false;
  // Both fields ascend, and no time is above `time_ms`. The last entry is for `revision`, unless there are no records.
  // An entry is repeated if its revisions may have been written at any time since the previous entry.
  std::vector<RevisionTime> times;
};

// A change to the leases, users, roles or rules, which holds at the end of its step. Buckets, keys and values are those
// of a full backup (keyway/etcd_file.hpp): lease, auth, authUsers, authRoles and keywayRules.
struct StateChange {
  std::string_view bucket, key, value;
  bool is_delete = false;
};

// With this, another process can tell whether its store continues a step. A restore uses it to find forks.
struct ResumePoint {
  uint64_t lineage = 0;
  std::vector<uint64_t> incarnations;
  std::string state_digest;                     // SHA-256 of all leases, users, roles and rules.
  std::map<int64_t, uint32_t> revision_hashes;  // CRC-32C of the records of each of the last revisions.

  void HashRecord(const kw_snapshot_record& record) {
    uint32_t& hash = revision_hashes[record.revision];
    hash = kw_crc32c(hash + record.is_delete, record.record.ptr, record.record.len);
  }
};

// Receives steps in the order of their items. Each method returns whether to continue. Arguments live for the call.
class StepVisitor {
 public:
  virtual ~StepVisitor() = default;
  virtual bool BeginStep(const Step& /*step*/) { return true; }
  virtual bool ChangeState(const StateChange& /*change*/) { return true; }
  virtual bool AddRecord(const kw_snapshot_record& /*record*/) { return true; }
  virtual bool EndStep(const ResumePoint& /*point*/) { return true; }
};

// Keeps the last step that it has visited.
struct LastStep final : StepVisitor {
  bool BeginStep(const Step& begun) override {
    step = begun;
    return true;
  }
  bool EndStep(const ResumePoint& ended) override {
    point = ended;
    return true;
  }
  Step step;
  ResumePoint point;
};

// Returns the first line of a segment.
inline std::string MakeSegmentMark(uint32_t format) {
  return std::string(kSegmentPrefix) + std::to_string(format) + "\n";
}

// Returns the position under which a block is sealed.
inline std::string MakeBlockPosition(std::string header_digest, uint64_t number, bool is_last) {
  for (int shift = 0; shift < 64; shift += 8) header_digest += static_cast<char>(number >> shift);
  header_digest += static_cast<char>(is_last);
  return header_digest;
}

}  // namespace keyway::continuous
