// SPDX-License-Identifier: Apache-2.0
//
// Snapshots between members: the logical contents of the engine's tables (not its files), so that
// members with different engines can exchange them. A frame carries one chunk:
//
//   u64 term of the leader | u64 chunk number | u8 flags | bytes applied | u64 base, if it is incremental |
//   u32 crc32c of the rest | items: u8 table | bytes key | bytes value
//
// With each tick, the sender also reports its estimate of the snapshot's size in a frame of its own.
//
// `applied` (store_format.h) names the point of the log that the snapshot stands for, and its cluster version, which is
// the version of the stream. The fields up to the items stay the same in all versions. Tables come in
// the order leases, members, revisions; keys ascend. The receiver writes each chunk and acknowledges
// it, and only a window of chunks is on its way: a slow receiver slows the sender. Those are kept
// until they are acknowledged, and sent again after a lost connection: the transfer resumes.
//
// An incremental snapshot leaves out the records up to the receiver's revision, its base, for which the sender asks first.
// A compaction may have removed any of those records, so the first chunks list the remaining ones instead of items
// (kernel/mvcc/version_lists.h). The digest covers the whole state. If it differs, the receiver asks for a whole snapshot.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "kernel/base/coding.h"
#include "kernel/engine/store_plugin.h"
#include "kernel/replica/snapshot/record_meter.h"
#include "kernel/state/state_digest.h"
#include "kernel/state/store_format.h"

namespace keyway::core {

// Without progress, both sides give up. The first chunk may wait behind 16 MiB of appends on a slow link.
inline constexpr uint64_t kSnapshotStallMs = 30'000;
// Instead of a chunk's number in an acknowledgement.
inline constexpr uint64_t kSnapshotInstalled = UINT64_MAX;  // All of it, or not needed.
inline constexpr uint64_t kSnapshotWriting =
    UINT64_MAX - 1;  // The engine has the chunk in hand: do not give up.
inline constexpr uint64_t kSnapshotDamaged = UINT64_MAX - 2;  // It is not what its own digest says.
// The receiver's disk cannot hold the snapshot beside its data. It repeats this while it waits. Only a receiver that has
// sent it gets kChunkMayDiscard.
inline constexpr uint64_t kSnapshotNoSpace = UINT64_MAX - 3;
inline constexpr uint64_t kSnapshotWaitEnded = UINT64_MAX - 4;  // That receiver wants a new transfer.
inline constexpr uint64_t kSnapshotNoSpaceEveryMs = 1000;
// The flags of a chunk. With the second, the leader allows the receiver to discard its data first.
inline constexpr uint8_t kChunkIsLast = 1, kChunkMayDiscard = 2;
inline constexpr uint8_t kChunkIsIncremental = 4, kChunkListsVersions = 8;
// The cluster version from which snapshots may be incremental.
inline constexpr uint32_t kIncrementalSnapshotsSince = 9;
// An incremental snapshot needs the compactions of both members to have finished. Each waits for its own this long.
inline constexpr uint64_t kSnapshotCompactionWaitMs = 20'000;
// Without progress, chunks are sent again: after this time at most.
inline constexpr uint64_t kSnapshotResendMinMs = 1000, kSnapshotResendMaxMs = 5000;

// Of the leader, in the body of a chunk.
inline uint64_t TermOfSnapshotChunk(Reader body) { return body.Fixed64(); }

// Reads chunks off one view of the engine. Used by one read job at a time.
class SnapshotReader {
 public:
  // A backup leaves out the records below `from_revision`.
  struct Backup {
    int64_t from_revision = 0;
    bool skips_left_out = false;  // Those records are not read, so the digest is not verified.
    // If it is set, the reader first finds a bound of the records from this revision on.
    std::optional<int64_t> bounded_from;
  };

  // Reads a snapshot for a member, which compares it with the applied digest itself.
  // It leaves out the records up to `base_revision`.
  SnapshotReader(const StorePlugin& store, size_t chunk_bytes, int64_t base_revision = 0)
      : store_(store), chunk_bytes_(chunk_bytes), from_revision_(base_revision + 1), skips_left_out_(base_revision != 0) {}
  // Reads a backup. Its last chunk fails with KW_DATA_LOSS unless all items add up to the applied digest. For that, the
  // first pass also reads the records that are left out, so a chunk may be empty.
  SnapshotReader(const StorePlugin& store, size_t chunk_bytes, Backup backup)
      : store_(store),
        chunk_bytes_(chunk_bytes),
        from_revision_(backup.from_revision),
        skips_left_out_(backup.skips_left_out),
        bounded_from_(backup.bounded_from),
        pass_(Pass()) {}
  ~SnapshotReader();
  // [read] Opens the view and reads its applied point. False with error().
  bool Open();
  const Applied& applied() const { return applied_; }
  // Returns a bound of the records, if it is known. Without Backup::bounded_from, it is the store's own bound.
  const std::optional<mvcc::RecordTotals>& bound() const { return bound_; }
  // [read] The next items, about chunk_bytes. There are none while the records are being measured. False with error().
  bool Next(std::string* items, bool* last);
  // [read] The next items are the first again.
  void Rewind();
  // Returns the bytes that were read from the store since the last call.
  uint64_t TakeReadBytes() { return std::exchange(read_bytes_, 0); }
  const std::string& error() const { return error_; }
  // KW_DATA_LOSS if the error is damage to the store, and otherwise KW_INTERNAL.
  int32_t code() const { return code_; }

 private:
  // What one pass over a backup has seen so far.
  struct Pass {
    StateDigest kept, left_out;
    mvcc::Revision last_record;
  };

  bool Fail(int32_t code, std::string error);
  bool CheckItem(uint32_t table, const kw_kv_pair& pair, bool* is_kept);
  bool CheckDigest();
  void CloseCursor();
  bool OpenCursor(uint32_t table);
  bool Fill();
  bool Measure();

  const StorePlugin store_;
  const size_t chunk_bytes_;
  const int64_t from_revision_ = 0;
  const bool skips_left_out_ = false;
  const std::optional<int64_t> bounded_from_;
  std::optional<RecordMeter> meter_;
  std::optional<mvcc::RecordTotals> bound_;
  std::optional<Pass> pass_;                 // Only for a backup.
  std::optional<uint64_t> left_out_digest_;  // Known after the first complete pass.
  kw_kv_view* view_ = nullptr;
  kw_kv_cursor* cursor_ = nullptr;
  size_t table_ = 0;               // Of kReplicatedTables.
  std::vector<kw_kv_pair> pairs_;  // From the cursor's last call, and valid until its next one.
  size_t next_pair_ = 0;           // The first of them that is not in a chunk yet.
  uint64_t read_bytes_ = 0;
  Applied applied_;
  std::string error_;
  int32_t code_ = KW_OK;
};

}  // namespace keyway::core
