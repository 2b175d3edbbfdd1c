// SPDX-License-Identifier: Apache-2.0
//
// A member with usable data stages an incoming snapshot beside that data, in table 6 of its own store. Staging thus needs
// no file, and works with every engine and wrapper.
//
//   table 6  "x" number u64 BE  a chunk: u32 CRC-32C of the rest | items, as in snapshot.h. The receiver cuts the
//                               sender's chunks into smaller ones, and numbers those from 0.
//   table 0  "staging"          the store has chunks, or has not reclaimed their space yet
//            "installing"       bytes Applied | u64 chunk count: all chunks are verified, and are being unpacked.
//                               With any other value, the member waits for a new snapshot.
//
// One atomic batch sets "installing" and clears the replicated tables. Each chunk is deleted with or after its items, and
// the last one together with "installing".
//
// Of an incremental snapshot, only the small tables are staged, with items that name the obsolete records. Its records go
// straight into table 1, where they count as absent because they are above the applied revision. The batch that sets
// "installing" leaves that table as it is.
//
// Crash cases: before that batch, the old data is untouched, and the new items are deleted later. After it, the chunks and
// the unpacked items together are the whole snapshot, and the next start or offline recovery unpacks the rest. A release
// that cannot read the chunks sees an interrupted snapshot, and asks for a new one.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/base/coding.h"
#include "kernel/engine/store_plugin.h"
#include "kernel/replica/store/meta_table.h"
#include "kernel/state/state_digest.h"
#include "kernel/state/store_batch.h"

namespace keyway::core {

// The keys of the index checkpoint sort before this prefix.
inline constexpr std::string_view kStagedChunkPrefix = "x";
inline constexpr size_t kChunkCrcBytes = 4;
// The chunks of one write. An engine reuses freed space only after a write or two, so a nearly full disk needs small ones.
inline constexpr size_t kStagedBatchBytes = 4U << 20;

// A staged chunk fits into one page of 4 KiB, even with the overhead of encryption, unless it is a single larger item. An
// engine like LMDB keeps a longer value in adjacent pages, and grows its file if the free pages are scattered.
inline constexpr size_t kStagedChunkBytes = 3968;

// The table of an item whose value is a series of keys of table 1. Unpacking deletes those records.
inline constexpr uint32_t kObsoleteRecordsTable = 0xff;

struct SnapshotItem {
  uint32_t table = 0;
  std::string_view key, value;
};
// Returns nothing unless the next bytes are an item of a replicated table, or of kObsoleteRecordsTable.
std::optional<SnapshotItem> ReadSnapshotItem(Reader* reader);
// `chunk` has its checksum in front.
bool IsChunkIntact(std::string_view chunk);

// Adds the changes of one item of `chunk` to `batch`.
void UnpackItem(const SnapshotItem& item, const SharedBytes& chunk, StoreBatch* batch);

// The result of CutChunk().
struct CutItems {
  std::vector<SharedBytes> staged;
  StoreBatch records;  // Only an incremental snapshot has them apart.
  StateDigest digest;
};
// Cuts a received chunk into chunks for staging, and adds everything to `cut`. `base_revision` is 0 for a whole snapshot.
// Returns false if the chunk is malformed.
[[nodiscard]] bool CutChunk(const SharedBytes& chunk, int64_t base_revision, CutItems* cut);
// Puts the checksum in front of `items`.
SharedBytes MakeChunk(std::string_view items);
// Returns chunks that delete these records, in the order in which the engine has them. It takes long for many.
std::vector<SharedBytes> MakeDeletingChunks(std::deque<mvcc::Revision> revisions);

std::string MakeStagedChunkKey(uint64_t number);
std::string EncodeUnpackingMark(const Applied& applied, uint64_t chunk_count);
// Adds the changes that end an installation to `batch`.
void PutInstalled(const Applied& applied, StoreBatch* batch);

struct StagedChunks {
  uint64_t first = 0;               // The number of the first chunk.
  std::vector<SharedBytes> chunks;  // There is at least one if `code` is KW_OK.
  int32_t code = KW_OK;             // KW_DATA_LOSS if a chunk is missing or damaged.
  std::string error;
};
// Reads about kStagedBatchBytes of consecutive chunks, from the first one whose number is at least `from`. It blocks.
StagedChunks ReadStagedChunks(const StorePlugin& store, uint64_t from);
// Reads about as many bytes of the records from `*next` on into one chunk, which has no items at the end. It blocks.
StagedChunks ReadStoredRecords(const StorePlugin& store, mvcc::Revision* next);

// If `meta` shows an interrupted unpacking, finishes it with `write` and reads `meta` again. If a chunk is damaged, the
// store stays partial. Returns false and sets `error` if the engine fails. Call it before the lanes run.
[[nodiscard]] bool FinishUnpacking(const StorePlugin& store,
                                   const std::function<bool(const StoreBatch&, std::string*)>& write,
                                   MetaTable* meta, std::string* error);

}  // namespace keyway::core
