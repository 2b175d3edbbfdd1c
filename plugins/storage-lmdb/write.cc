// SPDX-License-Identifier: Apache-2.0
//
// Batches: all or nothing.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <optional>
#include <system_error>

#include "early_writeback.h"
#include "engine.h"
#include "keyway/prefetch.hpp"
#include "map_guard.h"

namespace keyway::storage_lmdb {
namespace {

constexpr uint64_t kBulkBytesMin = 10 << 20;  // A running member writes at most 8 MiB of records in one call.
constexpr size_t kPrefetchedDeletesMax = 256;
constexpr size_t kPrefetchedBytesMax = 512;  // The processor continues a longer run by itself.

MDB_val ToVal(kw_slice slice) { return {slice.len, const_cast<uint8_t*>(slice.ptr)}; }
std::string_view ToView(const MDB_val& value) {
  return {static_cast<const char*>(value.mv_data), value.mv_size};
}

// Gives blocks to `bytes` after `end`, the end of the file. Returns 0 or an errno.
int ExtendFile(int file, off_t end, uint64_t bytes) {
  if (::fallocate(file, 0, end, static_cast<off_t>(bytes)) == 0) return 0;
  if (!IsUnsupportedCall(errno)) return errno;
  const std::string zeros(64 << 10, '\0');
  for (uint64_t written = 0; written < bytes;) {
    const ssize_t count = ::pwrite(file, zeros.data(), zeros.size(), end + static_cast<off_t>(written));
    if (count <= 0) return count < 0 ? errno : EIO;
    written += static_cast<uint64_t>(count);
  }
  return 0;
}

}  // namespace

int32_t Engine::Write(std::span<const kw_kv_op> ops, kw_error* error) {
  std::lock_guard lock(writer_.mutex);
  if (writer_.broken != 0) return Failed(error, "write after a failure", writer_.broken);
  if (reads_around_) ReadAround(false);
  uint64_t bytes = 0;
  for (const kw_kv_op& op : ops) bytes += op.key.len + op.value.len;
  std::optional<EarlyWriteback> writeback;
  try {
    if (bytes >= kBulkBytesMin) writeback.emplace(file_->descriptor);
  } catch (const std::system_error&) {  // Without the thread, the commit only takes longer.
  }
  const int result = JudgeCommit(TryBatch(ops), ops);
  writeback.reset();
  if (result != 0) return Failed(error, "write", result);
  if (writer_.copy) RepeatInCopy(ops);
  RefreshDiskBytes();
  LockFileInMemory();
  Touched(bytes);
  if (std::ranges::any_of(ops, [](const kw_kv_op& op) { return op.kind != KW_KV_PUT; })) UncacheFreedPages();
  return KW_OK;
}

// Ends all writing unless `result` is harmless, and returns what to report. Needs the writer's mutex.
int Engine::JudgeCommit(int result, std::span<const kw_kv_op> ops) {
  // LMDB takes a write that was cut short by a full disk for an I/O error.
  if (result == EIO && DiskIsFull(ops)) result = ENOSPC;
  switch (result) {
    case 0:
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
    case ENOMEM:
    case MDB_MAP_FULL:
    case MDB_TXN_FULL:
      break;  // All was applied, or nothing; then it may go better later.
    default:
      writer_.broken = result;  // What the file holds beyond the last sync is unknown.
  }
  return result;
}

// Whether the file cannot grow by what `ops` may take at most, found out by trying.
bool Engine::DiskIsFull(std::span<const kw_kv_op> ops) const {
  uint64_t bytes = 64 * page_bytes_;
  for (const kw_kv_op& op : ops) bytes += op.key.len + op.value.len + 4 * page_bytes_;
  struct stat info;
  if (::fstat(file_->descriptor, &info) != 0) return false;
  const int result = ExtendFile(file_->descriptor, info.st_size, bytes);
  const bool is_restored = ::ftruncate(file_->descriptor, info.st_size) == 0;
  return result == 0 ? !is_restored : result == ENOSPC || result == EDQUOT || result == EFBIG;
}

// Returns a result of LMDB. Unless it is 0, nothing has changed.
int Engine::TryBatch(std::span<const kw_kv_op> ops) {
  MDB_txn* transaction = nullptr;
  int result = mdb_txn_begin(file_->environment, nullptr, 0, &transaction);
  if (result != 0) return result;
  result = AbandonDamagedTables(transaction, ops);
  if (result == 0) result = Guarded([&] { return Apply(transaction, ops); });
  if (result != 0) {
    mdb_txn_abort(transaction);
    return result;
  }
  RefreshStats(transaction);
  const uint64_t before_ns = clock_.MonoNs();
  result = Guarded([&] { return mdb_txn_commit(transaction); });
  if (result == kUnreadable) mdb_txn_abort(transaction);  // It reads the list of free pages before it writes.
  commit_seconds_.ObserveNs(clock_.MonoNs() - before_ns);
  return result;
}

int Engine::Apply(MDB_txn* transaction, std::span<const kw_kv_op> ops) {
  // One cursor a table: it remembers its place, and the transaction frees it.
  MDB_cursor* cursors[KW_KV_TABLE_COUNT] = {};
  // Ascending keys fill pages to the brim and need no search. Whether a key is above all others is
  // cheap to find out; a table that shows otherwise is taken for one with keys in any order.
  bool appends[KW_KV_TABLE_COUNT];
  for (bool& one : appends) one = true;
  uint64_t deleted_bytes = 0;
  const Prefetcher prefetcher = NewPrefetcher(transaction);
  size_t prefetched_end = 0, leaves_end = 0;

  for (size_t i = 0; i < ops.size(); ++i) {
    const kw_kv_op& op = ops[i];
    // Another thread wrote the values, so each would be a miss of the processor's cache.
    if (i + 2 < ops.size()) keyway::Prefetch(ops[i + 2].value.ptr, std::min(ops[i + 2].value.len, kPrefetchedBytesMax));
    MDB_cursor*& cursor = cursors[op.table];
    if (cursor == nullptr) {
      const int result = mdb_cursor_open(transaction, tables_[op.table], &cursor);
      if (result != 0) return result;
    }
    MDB_val key = ToVal(op.key);
    MDB_val value = ToVal(op.value);
    int result = 0;
    switch (op.kind) {
      case KW_KV_PUT:
        result = MDB_KEYEXIST;
        if (appends[op.table]) result = mdb_cursor_put(cursor, &key, &value, MDB_APPEND);
        if (result == MDB_KEYEXIST) {
          appends[op.table] = false;
          value = ToVal(op.value);
          result = mdb_cursor_put(cursor, &key, &value, 0);
        }
        break;
      case KW_KV_DELETE:
        if (i >= leaves_end) {
          leaves_end = std::min(ops.size(), i + kPrefetchedDeletesMax);
          PrefetchDeletedLeaves(transaction, ops.subspan(i, leaves_end - i));
        }
        result = mdb_cursor_get(cursor, &key, &value, MDB_SET);
        if (result == 0) deleted_bytes += value.mv_size;
        if (result == 0 && i >= prefetched_end && prefetcher.IsLarge(value)) {
          prefetched_end = leaves_end;
          result = PrefetchDeletes(transaction, ops.subspan(i, prefetched_end - i));
        }
        if (result == 0) result = mdb_cursor_del(cursor, 0);
        if (result == MDB_NOTFOUND) result = 0;
        break;
      case KW_KV_DELETE_RANGE:
        result = DeleteRange(transaction, cursor, op);
        break;
      default:
        return EINVAL;  // StoreThunks has seen to that.
    }
    if (result != 0) return result;
  }
  Touched(deleted_bytes);
  return 0;
}

// Covers the deletes in the table of the first op.
void Engine::PrefetchDeletedLeaves(MDB_txn* transaction, std::span<const kw_kv_op> ops) const {
  std::array<kw_slice, kPrefetchedDeletesMax> keys;
  size_t count = 0;
  for (const kw_kv_op& op : ops) {
    if (op.kind == KW_KV_DELETE && op.table == ops.front().table) keys[count++] = op.key;
  }
  if (count > 1) PrefetchLeaves(transaction, ops.front().table, {keys.data(), count});
}

// A compaction deletes old values, which have often left the page cache. Later batches wait for it.
int Engine::PrefetchDeletes(MDB_txn* transaction, std::span<const kw_kv_op> ops) const {
  const Prefetcher prefetcher = NewPrefetcher(transaction);
  for (const kw_kv_op& op : ops) {
    if (op.kind != KW_KV_DELETE) continue;
    MDB_val key = ToVal(op.key);
    MDB_val value = {};
    const int result = mdb_get(transaction, tables_[op.table], &key, &value);
    if (result == MDB_NOTFOUND) continue;
    if (result != 0) return result;
    prefetcher.WillDelete(value);
  }
  return 0;
}

int Engine::DeleteRange(MDB_txn* transaction, MDB_cursor* cursor, const kw_kv_op& op) const {
  MDB_val key, value;
  if (op.value.len == 0) {
    // To the end; and if nothing is below the beginning, all of it, page by page.
    const int result = mdb_cursor_get(cursor, &key, &value, MDB_FIRST);
    if (result == MDB_NOTFOUND) return 0;
    if (result != 0) return result;
    if (ToView(key) >= View(op.key)) return mdb_drop(transaction, tables_[op.table], 0);
  }
  key = ToVal(op.key);
  int result = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
  while (result == 0) {
    if (op.value.len != 0 && ToView(key) >= View(op.value)) return 0;
    result = mdb_cursor_del(cursor, 0);
    if (result == 0) result = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
  }
  return result == MDB_NOTFOUND ? 0 : result;
}

int32_t Engine::Sync(kw_error* error) {
  std::lock_guard lock(writer_.mutex);
  if (writer_.broken != 0) return Failed(error, "sync after a failure", writer_.broken);
  const int result = mdb_env_sync(file_->environment, 1);
  if (result == 0) return KW_OK;
  writer_.broken = result;
  return Failed(error, "mdb_env_sync", result);
}

// Counts pages by table: what is allocated and in none of them is free. Constant time.
void Engine::RefreshStats(MDB_txn* transaction) {
  uint64_t pages = 2;  // The meta pages.
  MDB_stat stat;
  for (const MDB_dbi table : tables_) {
    if (mdb_stat(transaction, table, &stat) != 0) return;
    pages += stat.ms_branch_pages + stat.ms_leaf_pages + stat.ms_overflow_pages;
  }
  for (const MDB_dbi internal : {MDB_dbi{0}, MDB_dbi{1}}) {  // The free list and the list of tables.
    if (mdb_stat(transaction, internal, &stat) != 0) return;
    pages += stat.ms_branch_pages + stat.ms_leaf_pages + stat.ms_overflow_pages;
  }
  live_bytes_ = pages * page_bytes_;
}

void Engine::RefreshDiskBytes() {
  struct stat info;
  if (::fstat(file_->descriptor, &info) != 0) return;
  file_bytes_ = static_cast<uint64_t>(info.st_size);
  disk_bytes_ = std::min(file_bytes_.load(), static_cast<uint64_t>(info.st_blocks) * 512);
}

void Engine::LockFileInMemory() {
  if (file_->map == nullptr) return;
  const uint64_t file_bytes = file_bytes_, hole_bytes = file_bytes - std::min(file_bytes, disk_bytes_.load());
  cache_.lock.Extend({file_->map, std::min({file_bytes, map_bytes_, options_.locked_bytes_max})}, file_->descriptor, hole_bytes,
                     log_);
}

void Engine::KeepLockWithinMemory(const std::stop_token& stop) {
  constexpr std::chrono::milliseconds kInterval(200);
  pthread_setname_np(pthread_self(), "lmdb/lock");
  const resources::Cgroups cgroups;
  const resources::MemoryMeter meter;
  std::condition_variable_any stopped;
  while (!stop.stop_requested()) {
    const uint64_t memory_bytes = ReadMemoryLimit(cgroups);
    std::unique_lock lock(writer_.mutex);
    cache_.lock.FitTo(memory_bytes, meter.Read().anonymous_bytes);
    LockFileInMemory();
    stopped.wait_for(lock, stop, kInterval, [] { return false; });
  }
}

}  // namespace keyway::storage_lmdb
