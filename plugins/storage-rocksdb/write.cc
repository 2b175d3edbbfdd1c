// SPDX-License-Identifier: Apache-2.0
//
// Batches and what makes them durable.
#include <rocksdb/write_batch.h>

#include <algorithm>
#include <cstdio>
#include <cstring>

#include "engine.h"
#include "environment.h"
#include "keyway/store_ops.hpp"

namespace keyway::storage_rocksdb {
namespace {

// A key as RocksDB has it, built without an allocation.
class TableKey {
 public:
  rocksdb::Slice Set(uint32_t table, kw_slice key) {
    bytes_[0] = static_cast<char>(table);
    std::memcpy(bytes_ + 1, key.ptr, key.len);
    return {bytes_, key.len + 1};
  }

 private:
  char bytes_[kKeyBytesMax + 1];
};

rocksdb::Slice ToSlice(kw_slice slice) { return {reinterpret_cast<const char*>(slice.ptr), slice.len}; }

// The end of a range in a table, exclusive. It may be longer than a key can be.
std::string EndKey(uint32_t table, kw_slice end) {
  if (end.len == 0) return std::string(1, static_cast<char>(table + 1));
  std::string key(1, static_cast<char>(table));
  key.append(reinterpret_cast<const char*>(end.ptr), end.len);
  return key;
}

}  // namespace

int32_t Engine::Write(std::span<const kw_kv_op> ops, kw_error* error) {
  if (failure_.code != KW_OK) return FailAgain(error);
  // The check reads the whole table, so a batch asks for it by having no other operation.
  if (ops.size() == 1 && ClearsTable(ops[0])) {
    if (const int32_t code = RebuildIfDamaged(ops[0].table, error); code != KW_OK) return code;
  }
  DisablePerfCounters();
  if (IsBulkLoad(ops)) return Ingest(ops, error);
  size_t bytes = 64;
  for (const kw_kv_op& op : ops) bytes += op.key.len + op.value.len + 16;
  rocksdb::WriteBatch batch(bytes);
  rocksdb::Status status;
  TableKey key;
  size_t deletes = 0, put_bytes = 0;
  for (const kw_kv_op& op : ops) {
    const rocksdb::Slice begin = key.Set(op.table, op.key);
    switch (op.kind) {
      case KW_KV_PUT:
        status = batch.Put(begin, ToSlice(op.value));
        put_bytes += op.key.len + op.value.len;
        break;
      case KW_KV_DELETE:
        status = batch.Delete(begin);
        deletes += 1;
        break;
      case KW_KV_DELETE_RANGE: {
        const std::string end = EndKey(op.table, op.value);
        if (begin.compare(end) >= 0) break;
        status = batch.DeleteRange(begin, end);
        deleted_range_bytes_ += EstimateRangeBytes(begin, end);
        break;
      }
      default:
        return Fail(error, KW_INTERNAL, "write: kind ", op.kind);  // StoreThunks has seen to that.
    }
    if (!status.ok()) return Failed(error, "write", status);
  }
  // RocksDB merges only the files of level 0 that overlap, and would keep the others however small they are. Deleting a
  // key beyond the last table makes all of them overlap.
  constexpr char kBeyondTables = KW_KV_TABLE_COUNT;
  if (batch.Count() != 0) status = batch.Delete({&kBeyondTables, 1});
  if (!status.ok()) return Failed(error, "write", status);
  pace_.OnWritten(deletes, put_bytes);
  rocksdb::WriteOptions options;
  options.disableWAL = !options_.use_log;
  status = database_->Write(options, &batch);
  return status.ok() ? KW_OK : FailForGood(error, "write", status);
}

int32_t Engine::Sync(kw_error* error) {
  if (failure_.code != KW_OK) return FailAgain(error);
  const uint64_t before_ns = clock_.MonoNs();
  rocksdb::Status status;
  if (options_.use_log) {
    status = database_->SyncWAL();
  } else {
    rocksdb::FlushOptions options;
    options.allow_write_stall = true;  // The only writer is here.
    status = database_->Flush(options);
  }
  commit_seconds_.ObserveNs(clock_.MonoNs() - before_ns);
  if (!status.ok()) return FailForGood(error, "sync", status);
  uint64_t memtable_bytes = 0;
  if (options_.use_log) database_->GetIntProperty(rocksdb::DB::Properties::kCurSizeAllMemTables, &memtable_bytes);
  synced_log_bytes_ = memtable_bytes;
  RefreshStats(database_.get());
  NoteSyncForPurge();
  pace_.WaitForLevel0();
  pace_.WaitForMerges(pace_.TakePatience());
  return KW_OK;
}

// RocksDB goes on by itself when a disk has room again, but what of the writes before is then in which file
// is not for us to guess (seen: a flush that succeeded afterwards and had not everything). As after any
// failed flush (fsyncgate) only opening the store again tells what it holds.
int32_t Engine::FailForGood(kw_error* error, const char* call, const rocksdb::Status& status) {
  failure_ = NoError();
  failure_.code = Failed(&failure_, call, status);
  return FailAgain(error);
}

int32_t Engine::FailAgain(kw_error* error) const {
  return FailDetail(error, failure_.code, failure_.detail, std::string_view(failure_.text));
}

uint64_t Engine::EstimateRangeBytes(const rocksdb::Slice& begin, const rocksdb::Slice& end) const {
  const rocksdb::Range range(begin, end);
  uint64_t bytes = 0;
  return database_->GetApproximateSizes(&range, 1, &bytes).ok() ? bytes : 0;
}

void Engine::RefreshStats(rocksdb::DB* database) {
  const auto number_of = [&](const std::string& property) {
    uint64_t number = 0;
    return database->GetIntProperty(property, &number) ? number : 0;
  };
  // What is in memory is in the log too, if there is one. Writes count from their sync on, so that the size does not
  // depend on when a background flush ends.
  using Properties = rocksdb::DB::Properties;
  const uint64_t log_bytes = std::min(synced_log_bytes_.load(), number_of(Properties::kCurSizeAllMemTables));
  const uint64_t disk_bytes = number_of(Properties::kTotalSstFilesSize) + log_bytes;
  // Two lines of headings are followed by each level's number, files and MiB. No other cheap property has a level's size.
  std::string levels;
  int files = 0;
  unsigned mebibytes = 0;
  if (database->GetProperty(Properties::kLevelStats, &levels) &&
      std::sscanf(levels.c_str(), "%*[^\n] %*[^\n] 0 %9d %9u", &files, &mebibytes) == 2) {
    pace_.SetLevel0(files, uint64_t{mebibytes} << 20);
  }
  disk_bytes_ = disk_bytes;
  live_bytes_ = std::min(number_of(Properties::kEstimateLiveDataSize) + log_bytes, disk_bytes);
}

}  // namespace keyway::storage_rocksdb
