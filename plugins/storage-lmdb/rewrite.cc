// SPDX-License-Identifier: Apache-2.0
//
// Shrinks the store on a file system that cannot punch holes. The worker copies all pairs, in order, to DIR/data.mdb.tmp, which
// then replaces DIR/data.mdb. Reads and writes go on. Each step copies from the newest state while it keeps the writer out, and
// each batch is also applied to the part that is already copied. So that part always equals the store.
//
// Crash cases: before the rename, data.mdb is complete, and Open() deletes the copy. The copy is synced before the rename, and the
// directory before the next batch. So either file has every batch that was synced. LMDB initializes lock.mdb at each start.
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <thread>
#include <utility>

#include "engine.h"
#include "map_guard.h"

namespace keyway::storage_lmdb {
namespace {

// Writes wait for one step.
constexpr std::chrono::milliseconds kCopyStepTime{20};
constexpr uint64_t kCopyStepBytes = 4 << 20;
// The copy leaves this much disk space to the log and to the store.
constexpr uint64_t kCopyReserveBytes = 64 << 20;
// LMDB derives the name of the copy's lock file with this suffix.
constexpr char kCopyLockSuffix[] = "-lock";

int32_t CheckSpaceForCopy(const std::string& directory, uint64_t bytes, kw_error* error) {
  struct statvfs disk = {};
  if (::statvfs(directory.c_str(), &disk) != 0 || disk.f_blocks == 0) return KW_OK;  // The size is unknown.
  const uint64_t free_bytes = uint64_t{disk.f_bavail} * disk.f_frsize;
  if (free_bytes >= bytes + kCopyReserveBytes) return KW_OK;
  return Fail(error, KW_RESOURCE_EXHAUSTED,
              "this file system cannot punch holes, so a defragmentation copies the data. That needs ",
              bytes + kCopyReserveBytes, " free bytes, and there are ", free_bytes,
              ". New writes still reuse the unused space in ", directory);
}

}  // namespace

void Engine::RemoveCopy() const {
  (void)::unlink(CopyPath().c_str());
  (void)::unlink((CopyPath() + kCopyLockSuffix).c_str());
}

int32_t Engine::BeginCopy(kw_error* error) {
  int32_t code = CheckSpaceForCopy(options_.directory, live_bytes_, error);
  auto file = std::make_shared<DataFile>();
  if (code == KW_OK) code = AllocateLockFile(CopyPath() + kCopyLockSuffix, error);
  if (code == KW_OK) code = OpenDataFile(CopyPath(), MDB_NOSUBDIR | MDB_NOSYNC, file.get(), error);
  if (code != KW_OK) return code;
  if (file->map != nullptr) (void)::madvise(file->map, map_bytes_, MADV_RANDOM);
  MDB_txn* transaction = nullptr;
  int result = mdb_txn_begin(file->environment, nullptr, 0, &transaction);
  if (result != 0) return Failed(error, "creating the copy", result);
  for (uint32_t table = 0; table < KW_KV_TABLE_COUNT && result == 0; ++table) {
    MDB_dbi handle = 0;
    result = OpenTable(transaction, table, &handle);
    if (result == 0 && handle != tables_[table]) result = MDB_BAD_DBI;  // The handles serve both files.
  }
  if (result != 0) mdb_txn_abort(transaction);
  if (result == 0) result = mdb_txn_commit(transaction);
  if (result != 0) return Failed(error, "creating the copy", result);
  const std::lock_guard lock(writer_.mutex);
  writer_.copy.emplace().file = std::move(file);
  return KW_OK;
}

// A failure ends only the copy.
void Engine::WriteToCopy(std::span<const kw_kv_op> ops) {
  Copy& copy = *writer_.copy;
  MDB_txn* transaction = nullptr;
  if (copy.failure == 0) copy.failure = mdb_txn_begin(copy.file->environment, nullptr, 0, &transaction);
  if (copy.failure != 0) return;
  copy.failure = Guarded([&] { return Apply(transaction, ops); });
  if (copy.failure == 0) {
    copy.failure = Guarded([&] { return mdb_txn_commit(transaction); });
    if (copy.failure != kUnreadable) return;
  }
  mdb_txn_abort(transaction);
}

// Puts beyond the copied part are left to a later step, which can then append them and fill its pages.
void Engine::RepeatInCopy(std::span<const kw_kv_op> ops) {
  const Copy& copy = *writer_.copy;
  std::vector<kw_kv_op> repeated;
  for (const kw_kv_op& op : ops) {
    const bool is_copied = op.table < copy.table || (op.table == copy.table && View(op.key) <= copy.last_key);
    if (is_copied || op.kind != KW_KV_PUT) repeated.push_back(op);
  }
  if (!repeated.empty()) WriteToCopy(repeated);
}

int32_t Engine::CopyPairs(Cursor* cursor, kw_error* error) {
  Copy& copy = *writer_.copy;
  const auto deadline = std::chrono::steady_clock::now() + kCopyStepTime;
  std::vector<kw_kv_op> ops;
  std::array<kw_kv_pair, 256> pairs = {};
  size_t count = 0;
  uint64_t bytes = 0;
  do {
    if (const int32_t code = Next(cursor, pairs, &count, error); code != KW_OK) return code;
    for (const kw_kv_pair& pair : std::span(pairs).first(count)) {
      if (View(pair.key) == copy.last_key) continue;
      ops.push_back({.kind = KW_KV_PUT, .table = copy.table, .key = pair.key, .value = pair.value});
      bytes += pair.key.len + pair.value.len;
    }
  } while (count != 0 &&
           (ops.empty() || (bytes < kCopyStepBytes && std::chrono::steady_clock::now() < deadline)));
  if (!ops.empty()) WriteToCopy(ops);
  copy.last_key = count == 0 ? "" : View(ops.back().key);
  if (count == 0) ++copy.table;
  return KW_OK;
}

int32_t Engine::CheckCopy(kw_error* error) const {
  if (writer_.broken != 0) return Failed(error, "defragmentation after a failure", writer_.broken);
  return writer_.copy->failure == 0 ? KW_OK : Failed(error, "writing the copy", writer_.copy->failure);
}

int32_t Engine::CopyStep(kw_error* error) {
  const std::lock_guard lock(writer_.mutex);
  ReadView* view = nullptr;
  int32_t code = CheckCopy(error);
  if (code == KW_OK) code = OpenView(&view, error);
  if (code != KW_OK) return code;
  Cursor* cursor = nullptr;
  code = OpenCursor(view, writer_.copy->table, Slice(writer_.copy->last_key), {}, /*descending=*/false,
                    &cursor, error);
  if (code == KW_OK) {
    code = CopyPairs(cursor, error);
    CloseCursor(cursor);
  }
  CloseView(view);
  return code;
}

int32_t Engine::SwitchToCopy(kw_error* error) {
  const std::lock_guard lock(writer_.mutex);
  if (const int32_t code = CheckCopy(error); code != KW_OK) return code;
  MDB_env* const environment = writer_.copy->file->environment;
  int result = mdb_env_set_flags(environment, MDB_NOSYNC, 0);
  if (result == 0) result = mdb_env_sync(environment, 1);
  if (result != 0) return Failed(error, "syncing the copy", result);
  // A network file system may rename the file and still report an error. It is then unknown which file the next start opens.
  if (std::rename(CopyPath().c_str(), DataPath().c_str()) != 0) {
    result = errno;
    if (::access(CopyPath().c_str(), F_OK) != 0) writer_.broken = result;
    return Failed(error, "renaming the copy", result);
  }
  // The lock file only matters to LMDB's own tools.
  (void)std::rename((CopyPath() + kCopyLockSuffix).c_str(), LockPath().c_str());
  cache_.lock.Release(file_->map);
  {
    const std::lock_guard idle_lock(idle_mutex_);
    for (MDB_txn* transaction : std::exchange(idle_, {})) mdb_txn_abort(transaction);
    file_ = writer_.copy->file;
  }
  writer_.copy.reset();
  reads_around_ = false;
  writer_.broken = layout::SyncPath(options_.directory, O_DIRECTORY);
  if (writer_.broken != 0) return Failed(error, "fsync of the directory", writer_.broken);
  if (MDB_txn* view = nullptr; mdb_txn_begin(environment, nullptr, MDB_RDONLY, &view) == 0) {
    RefreshStats(view);
    mdb_txn_abort(view);
  }
  RefreshDiskBytes();
  LockFileInMemory();
  return KW_OK;
}

int32_t Engine::RewriteFile(kw_error* error) {
  RemoveCopy();
  int32_t code = BeginCopy(error);
  // Closing a deleted file frees its blocks, which takes time. These references make that happen outside the writer's mutex.
  const std::shared_ptr<DataFile> old_file = file_;
  const std::shared_ptr<DataFile> new_file = code == KW_OK ? writer_.copy->file : nullptr;
  while (code == KW_OK && writer_.copy->table < KW_KV_TABLE_COUNT) {
    code = CheckNotStopping(error);
    if (code == KW_OK) code = CheckSpaceForCopy(options_.directory, 0, error);
    if (code == KW_OK) code = CopyStep(error);
    // This keeps the last sync short, which writes wait for.
    if (code == KW_OK && ::fdatasync(new_file->descriptor) != 0)
      code = Failed(error, "syncing the copy", errno);
    ReleaseMapIfDue();
    std::this_thread::sleep_for(std::chrono::milliseconds(1));  // The mutex is not fair to a waiting batch.
  }
  if (code == KW_OK) code = SwitchToCopy(error);
  {
    const std::lock_guard lock(writer_.mutex);
    writer_.copy.reset();
  }
  RemoveCopy();
  return code;
}

}  // namespace keyway::storage_lmdb
