// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/snapshot/staged_snapshot.h"

#include <algorithm>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/engine/scan.h"
#include "kernel/replica/integrity/scrub.h"
#include "kernel/state/tables.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

// Returns false if the chunk is malformed.
bool UnpackChunk(uint64_t number, const SharedBytes& chunk, StoreBatch* batch) {
  for (Reader reader(chunk.view().substr(kChunkCrcBytes)); !reader.empty();) {
    const std::optional<SnapshotItem> item = ReadSnapshotItem(&reader);
    if (!item.has_value()) return false;
    UnpackItem(*item, chunk, batch);
  }
  batch->Delete(kTableIndex, MakeStagedChunkKey(number));
  return true;
}

void PutItem(const SnapshotItem& item, std::string* items) {
  items->push_back(static_cast<char>(item.table));
  PutBytes(items, item.key);
  PutBytes(items, item.value);
}

}  // namespace

SharedBytes MakeChunk(std::string_view items) {
  std::string crc32c;
  PutFixed32(&crc32c, kw_crc32c(0, items.data(), items.size()));
  SharedBytes chunk = SharedBytes::Allocate(kChunkCrcBytes + items.size());
  std::ranges::copy(items, std::ranges::copy(crc32c, chunk.mutable_data()).out);
  return chunk;
}

std::optional<SnapshotItem> ReadSnapshotItem(Reader* reader) {
  const SnapshotItem item{reader->Byte(), reader->Bytes(), reader->Bytes()};
  const bool is_known = item.table == kObsoleteRecordsTable ? item.value.size() % mvcc::kRevisionKeyBytes == 0
                                                            : RowOf(item.table) != nullptr;
  if (!reader->ok() || item.key.empty() || item.key.size() > 16 || !is_known) return std::nullopt;
  return item;
}

void UnpackItem(const SnapshotItem& item, const SharedBytes& chunk, StoreBatch* batch) {
  if (item.table != kObsoleteRecordsTable) return batch->PutPart(item.table, item.key, chunk, item.value);
  for (size_t at = 0; at < item.value.size(); at += mvcc::kRevisionKeyBytes) {
    batch->Delete(kTableRevisions, item.value.substr(at, mvcc::kRevisionKeyBytes));
  }
}

bool IsChunkIntact(std::string_view chunk) {
  if (chunk.size() < kChunkCrcBytes) return false;
  const std::string_view items = chunk.substr(kChunkCrcBytes);
  return Reader(chunk).Fixed32() == kw_crc32c(0, items.data(), items.size());
}

bool CutChunk(const SharedBytes& chunk, int64_t base_revision, CutItems* cut) {
  const std::string_view bytes = chunk.view();
  size_t begin = kChunkCrcBytes, end = begin;  // The items of the next staged chunk.
  const auto stage = [&] {
    if (end != begin) cut->staged.push_back(MakeChunk(bytes.substr(begin, end - begin)));
    begin = end;
  };
  for (Reader reader(bytes.substr(begin)); !reader.empty();) {
    const std::optional<SnapshotItem> item = ReadSnapshotItem(&reader);
    if (!item.has_value()) return false;
    if (item->table != kObsoleteRecordsTable)
      AddStoredItem(item->table, item->key, item->value, &cut->digest);
    const size_t item_end = bytes.size() - reader.remaining();
    const bool is_direct = base_revision != 0 && item->table == kTableRevisions;
    if (is_direct || kChunkCrcBytes + item_end - begin > kStagedChunkBytes) stage();
    end = item_end;
    if (!is_direct) continue;
    // Any other record would overwrite data that must stay usable.
    if (item->key.size() != mvcc::kRevisionKeyBytes || !IsRecordAbove(base_revision, item->key)) return false;
    UnpackItem(*item, chunk, &cut->records);
    begin = end;
  }
  stage();
  return true;
}

std::vector<SharedBytes> MakeDeletingChunks(std::deque<mvcc::Revision> revisions) {
  constexpr size_t kKeysPerItem = 320, kItemsPerChunk = 64;  // An item fits into one staged chunk.
  std::ranges::sort(revisions);
  std::vector<SharedBytes> chunks;
  while (!revisions.empty()) {
    std::string items;
    for (size_t i = 0; i < kItemsPerChunk && !revisions.empty(); ++i) {
      std::string keys(std::min(kKeysPerItem, revisions.size()) * mvcc::kRevisionKeyBytes, '\0');
      for (size_t at = 0; at < keys.size(); at += mvcc::kRevisionKeyBytes, revisions.pop_front()) {
        mvcc::EncodeRevisionKey(revisions.front(), &keys[at]);
      }
      PutItem({kObsoleteRecordsTable, "-", keys}, &items);
    }
    chunks.push_back(MakeChunk(items));
  }
  return chunks;
}

std::string MakeStagedChunkKey(uint64_t number) {
  std::string key(kStagedChunkPrefix);
  key.resize(kStagedChunkPrefix.size() + sizeof number);
  WriteBigEndian64(&key[kStagedChunkPrefix.size()], number);
  return key;
}

std::string EncodeUnpackingMark(const Applied& applied, uint64_t chunk_count) {
  std::string mark;
  PutBytes(&mark, EncodeApplied(applied));
  PutFixed64(&mark, chunk_count);
  return mark;
}

void PutInstalled(const Applied& applied, StoreBatch* batch) {
  PutApplied(applied, batch);
  batch->Delete(kTableMeta, kMetaInstalling);
  batch->Put(kTableMeta, kMetaLogReset, SharedBytes::Copy("1"));
}

StagedChunks ReadStagedChunks(const StorePlugin& store, uint64_t from) {
  StagedChunks read;
  size_t bytes = 0;
  const auto visit = [&](std::string_view key, std::string_view value) {
    if (read.chunks.empty() && key.size() == kStagedChunkPrefix.size() + sizeof from) {
      read.first = ReadBigEndian64(&key[kStagedChunkPrefix.size()]);
    }
    if (key != MakeStagedChunkKey(read.first + read.chunks.size()) || !IsChunkIntact(value)) return false;
    bytes += read.chunks.emplace_back(SharedBytes::Copy(value)).size();
    return bytes < kStagedBatchBytes;
  };
  if (ScanTable(store, kTableIndex, &read.error, visit, &read.code, MakeStagedChunkKey(from)) &&
      read.chunks.empty()) {
    read.code = KW_DATA_LOSS;
    read.error = "chunk " + std::to_string(from) + " of the received snapshot is missing or damaged";
  }
  return read;
}

StagedChunks ReadStoredRecords(const StorePlugin& store, mvcc::Revision* next) {
  StagedChunks read;
  std::string items, begin(mvcc::kRevisionKeyBytes, '\0');
  mvcc::EncodeRevisionKey(*next, begin.data());
  const auto visit = [&](std::string_view key, std::string_view value) {
    PutItem({kTableRevisions, key, value}, &items);
    if (key.size() != mvcc::kRevisionKeyBytes) return false;
    *next = mvcc::DecodeRevisionKey(key);
    ++next->sub;
    return items.size() < kStagedBatchBytes;
  };
  ScanTable(store, kTableRevisions, &read.error, visit, &read.code, begin);
  read.chunks.push_back(MakeChunk(items));
  return read;
}

bool FinishUnpacking(const StorePlugin& store,
                     const std::function<bool(const StoreBatch&, std::string*)>& write, MetaTable* meta,
                     std::string* error) {
  Reader mark(meta->snapshot.installing_mark);
  const std::optional<Applied> applied = DecodeApplied(mark.Bytes());
  const uint64_t count = mark.Fixed64();
  if (!mark.ok() || !applied.has_value() || meta->is_damaged) return true;
  // The last chunk is deleted together with the mark, so a complete pass always ends with it.
  for (uint64_t next = 0; next < count;) {
    const StagedChunks read = ReadStagedChunks(store, next);
    if (read.code != KW_OK && read.code != KW_DATA_LOSS) {
      *error = "the received snapshot cannot be read: " + read.error;
      return false;
    }
    if (read.code != KW_OK || (next != 0 && read.first != next)) return true;
    next = read.first;
    StoreBatch batch;
    for (const SharedBytes& chunk : read.chunks) {
      if (!UnpackChunk(next++, chunk, &batch)) return true;
      if (next == count) PutInstalled(*applied, &batch);
      if (batch.size() >= kStoreCallOps / 2 && !write(std::exchange(batch, {}), error)) return false;
    }
    if (!batch.empty() && !write(batch, error)) return false;
  }
  *meta = {};
  return ReadMetaTable(store, meta, error);
}

}  // namespace keyway::core
