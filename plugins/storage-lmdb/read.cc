// SPDX-License-Identifier: Apache-2.0
//
// Views, gets and cursors; and the worker thread: copies of the store, and giving memory back.
#include <fcntl.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <memory>
#include <optional>

#include "engine.h"
#include "leaf_finder.h"
#include "map_guard.h"

namespace keyway::storage_lmdb {
namespace {

MDB_val ToVal(std::string_view bytes) { return {bytes.size(), const_cast<char*>(bytes.data())}; }
kw_slice ToSlice(const MDB_val& value) { return {static_cast<const uint8_t*>(value.mv_data), value.mv_size}; }

// Returns a counter that rises when this thread reads from the disk.
int64_t CountDiskReads() {
  rusage usage = {};
  (void)::getrusage(RUSAGE_THREAD, &usage);
  return usage.ru_inblock + usage.ru_majflt;
}

}  // namespace

int32_t Engine::OpenView(ReadView** out, kw_error* error) {
  auto view = std::make_unique<ReadView>();
  {
    std::lock_guard lock(idle_mutex_);
    view->file = file_;
    if (!idle_.empty()) {
      view->transaction = idle_.back();
      idle_.pop_back();
    }
  }
  int result = 0;
  if (view->transaction != nullptr) {
    result = mdb_txn_renew(view->transaction);
    if (result != 0) mdb_txn_abort(view->transaction);
  } else {
    result = mdb_txn_begin(view->file->environment, nullptr, MDB_RDONLY, &view->transaction);
  }
  if (result != 0) return Failed(error, "opening a view", result);
  views_open_ += 1;
  *out = view.release();
  return KW_OK;
}

void Engine::CloseView(ReadView* view) {
  mdb_txn_reset(view->transaction);
  {
    std::lock_guard lock(idle_mutex_);
    if (view->file == file_ && idle_.size() < kIdleReadersMax) {
      idle_.push_back(view->transaction);
      view->transaction = nullptr;
    }
  }
  if (view->transaction != nullptr) mdb_txn_abort(view->transaction);
  delete view;
  views_open_ -= 1;
}

// LMDB gives up a transaction that has met a damaged page. Another one takes its place, if it sees the same.
bool Engine::GoesOn(ReadView* view) const {
  MDB_txn* other = nullptr;
  if (view->cursors != 0 || mdb_txn_begin(view->file->environment, nullptr, MDB_RDONLY, &other) != 0) return false;
  const bool is_same = mdb_txn_id(other) == mdb_txn_id(view->transaction);
  if (is_same) std::swap(view->transaction, other);
  mdb_txn_abort(other);
  return is_same;
}

Prefetcher Engine::NewPrefetcher(MDB_txn* transaction, ScannedPages* maybe_scanned) const {
  const DataFile& file = DataFile::Find(transaction);
  if (file.map == nullptr) return {};
  return {file.descriptor, {file.map, map_bytes_}, page_bytes_, maybe_scanned};
}

// Damage is ignored here. The lookups that follow report it.
void Engine::PrefetchLeaves(MDB_txn* transaction, uint32_t table, std::span<const kw_slice> keys) const {
  uint8_t* const map = DataFile::Find(transaction).map;
  if (map == nullptr) return;
  const Prefetcher prefetcher = NewPrefetcher(transaction);
  (void)Guarded([&] {
    const LeafFinder finder(transaction, table, {map, map_bytes_}, page_bytes_);
    uint64_t previous = 0;
    for (const kw_slice key : keys) {
      const std::optional<uint64_t> leaf = finder.Find(View(key));
      if (leaf.has_value() && std::exchange(previous, *leaf) != *leaf) prefetcher.WillReadPage(*leaf);
    }
    return 0;
  });
}

// Requesting the leaf pages costs a second search and a system call per key, so it stops while the store is cached.
int32_t Engine::Get(ReadView* view, uint32_t table, std::span<const kw_slice> keys, kw_slice* values,
                    kw_error* error) {
  constexpr size_t kPrefetchedKeysMin = 4;
  constexpr uint32_t kWarmGetsMin = 16;
  if (keys.size() < kPrefetchedKeysMin) return GetValues(view, table, keys, values, error);
  const int64_t disk_reads = CountDiskReads();
  const uint32_t warm_gets = cache_.warm_gets;
  if (warm_gets < kWarmGetsMin) PrefetchLeaves(view->transaction, table, keys);
  const int32_t code = GetValues(view, table, keys, values, error);
  cache_.warm_gets = CountDiskReads() == disk_reads ? std::min(warm_gets + 1, kWarmGetsMin) : 0;
  return code;
}

// All values are requested before the first one is touched, so that the disk reads them in parallel.
int32_t Engine::GetValues(ReadView* view, uint32_t table, std::span<const kw_slice> keys, kw_slice* values,
                          kw_error* error) {
  Prefetcher prefetcher = NewPrefetcher(view->transaction);
  for (size_t i = 0; i < keys.size(); ++i) {
    values[i] = {nullptr, 0};
    if (keys[i].len == 0 || keys[i].len > kKeyBytesMax) continue;  // Cannot exist.
    MDB_val key = ToVal(View(keys[i]));
    MDB_val value = {};
    const int result = Guarded([&] { return mdb_get(view->transaction, tables_[table], &key, &value); });
    if (result == MDB_NOTFOUND) continue;
    if (result == MDB_BAD_TXN && GoesOn(view)) return GetValues(view, table, keys, values, error);
    if (result != 0) return Failed(error, "mdb_get", result);
    values[i] = ToSlice(value);
    prefetcher.WillRead(value);
  }
  const int result = Guarded([&] {
    for (const kw_slice value : std::span(values, keys.size())) TouchPages(ToVal(View(value)));
    return 0;
  });
  return result == 0 ? KW_OK : Failed(error, "mdb_get", result);
}

int32_t Engine::OpenCursor(ReadView* view, uint32_t table, kw_slice begin, kw_slice end, bool descending,
                           Cursor** out, kw_error* error) {
  auto cursor = std::make_unique<Cursor>();
  cursor->view = view;
  cursor->begin = View(begin);
  cursor->end = View(end);
  cursor->descending = descending;
  // The scan of a start warms the page cache on purpose.
  cursor->prefetcher = NewPrefetcher(view->transaction, reads_around_ ? nullptr : &cache_.scanned);
  const auto open = [&] { return mdb_cursor_open(view->transaction, tables_[table], &cursor->cursor); };
  int result = Guarded(open);
  if (result == MDB_BAD_TXN && GoesOn(view)) result = Guarded(open);
  if (result != 0) return Failed(error, "mdb_cursor_open", result);
  view->cursors += 1;
  *out = cursor.release();
  return KW_OK;
}

void Engine::CloseCursor(Cursor* cursor) {
  mdb_cursor_close(cursor->cursor);
  cursor->view->cursors -= 1;
  delete cursor;
}

namespace {

// Moves to the first pair of the cursor's order.
int First(const Cursor& cursor, MDB_val* key, MDB_val* value) {
  if (!cursor.descending) {
    *key = ToVal(cursor.begin);
    return mdb_cursor_get(cursor.cursor, key, value, cursor.begin.empty() ? MDB_FIRST : MDB_SET_RANGE);
  }
  if (cursor.end.empty()) return mdb_cursor_get(cursor.cursor, key, value, MDB_LAST);
  *key = ToVal(cursor.end);
  const int result = mdb_cursor_get(cursor.cursor, key, value, MDB_SET_RANGE);
  if (result == MDB_NOTFOUND) return mdb_cursor_get(cursor.cursor, key, value, MDB_LAST);
  if (result != 0) return result;
  return mdb_cursor_get(cursor.cursor, key, value, MDB_PREV);
}

}  // namespace

int32_t Engine::Next(Cursor* cursor, std::span<kw_kv_pair> pairs, size_t* count, kw_error* error) {
  // Each value's pages are read here, and the caller may need only the first few of many large values.
  constexpr uint64_t kNextBytesMax = 4 << 20;
  *count = 0;
  uint64_t bytes = 0;
  while (*count < pairs.size() && bytes < kNextBytesMax && !cursor->done) {
    MDB_val key = {}, value = {};
    const MDB_cursor_op step = cursor->descending ? MDB_PREV : MDB_NEXT;
    const int result = Guarded([&] {
      const int found =
          cursor->started ? mdb_cursor_get(cursor->cursor, &key, &value, step) : First(*cursor, &key, &value);
      if (found != 0) return found;
      cursor->prefetcher.WillRead(value);
      TouchPages(value);
      return 0;
    });
    cursor->started = true;
    if (result == MDB_NOTFOUND) {
      cursor->done = true;
      break;
    }
    if (result != 0) return Failed(error, "mdb_cursor_get", result);
    const std::string_view at(static_cast<const char*>(key.mv_data), key.mv_size);
    cursor->done = cursor->descending ? at < cursor->begin : !cursor->end.empty() && at >= cursor->end;
    if (cursor->done) break;
    pairs[*count] = {ToSlice(key), ToSlice(value)};
    bytes += key.mv_size + value.mv_size;
    *count += 1;
  }
  Touched(bytes);
  if (!cursor->done && *count > 1) WantReadAhead();
  return KW_OK;
}

// A scan that takes several calls, before anything was written: that of a start. After a crash nothing is in the page
// cache (ReadFromDisk), and it would wait for the disk and compute by turns. Not if most of the file is free pages.
void Engine::WantReadAhead() {
  if (!reads_around_ || live_bytes_ < file_bytes_ / 2) return;
  std::lock_guard lock(worker_mutex_);
  if (std::exchange(chores_.has_read_ahead, true)) return;
  chores_.read_ahead = true;
  work_.notify_one();
}

void Engine::ReadAhead(std::unique_lock<std::mutex>& lock) {
  constexpr uint64_t kBytesMax = 1 << 30;     // More might push out what was not read yet.
  constexpr uint64_t kStepBytes = 128 << 10;  // Linux may ignore what is beyond.
  const uint64_t end = std::min<uint64_t>(file_bytes_, kBytesMax);
  for (uint64_t at = 0; at < end && reads_around_ && !stopping_ && jobs_.empty(); at += kStepBytes) {
    const bool must_release = std::exchange(chores_.release_map, false);
    lock.unlock();
    if (must_release) ReleaseMap();
    (void)::posix_fadvise(file_->descriptor, static_cast<off_t>(at), kStepBytes, POSIX_FADV_WILLNEED);
    lock.lock();
  }
}

void Engine::Stats(kw_kv_stats* out) const {
  out->disk_bytes = disk_bytes_;
  out->live_bytes = std::min(live_bytes_.load(), out->disk_bytes);
  out->views_open = views_open_;
}

// Pages that were read or written through the map count as resident memory until they are given back;
// after a long scan that would be the whole store.
void Engine::Touched(uint64_t bytes) {
  const uint64_t before = cache_.touched_bytes.fetch_add(bytes, std::memory_order_relaxed);
  if (before + bytes < kTouchedBytesMax) return;
  cache_.touched_bytes.store(0, std::memory_order_relaxed);
  std::lock_guard lock(worker_mutex_);
  chores_.release_map = true;
  work_.notify_one();
}

int32_t Engine::Checkpoint(const char* directory, kw_completion* completion) {
  return Enqueue({directory, completion});
}
int32_t Engine::Reclaim(kw_completion* completion) { return Enqueue({"", completion}); }

int32_t Engine::Enqueue(Job job) {
  std::unique_lock lock(worker_mutex_);
  if (!stopping_ && jobs_.size() < kJobsMax) {
    jobs_.push_back(std::move(job));
    work_.notify_one();
    return KW_PENDING;
  }
  const bool is_stopping = stopping_;
  lock.unlock();
  if (is_stopping) return Refuse(job.completion, KW_UNAVAILABLE, "the store is stopping");
  return Refuse(job.completion, KW_RESOURCE_EXHAUSTED, kJobsMax,
                " checkpoints or defragmentations are already queued. Try again later");
}

void Engine::RunWorker() {
  pthread_setname_np(pthread_self(), "lmdb/worker");
  std::unique_lock lock(worker_mutex_);
  while (true) {
    work_.wait(lock,
               [&] { return stopping_ || chores_.release_map || chores_.read_ahead || !jobs_.empty(); });
    if (std::exchange(chores_.read_ahead, false)) ReadAhead(lock);
    if (!jobs_.empty()) {
      const Job job = std::move(jobs_.front());
      jobs_.pop_front();
      const bool cancelled = stopping_;
      lock.unlock();
      kw_error error = NoError();
      const int32_t code = cancelled               ? Fail(&error, KW_CANCELLED, "the store was stopped")
                           : job.directory.empty() ? RunReclaim(&error)
                                                   : RunCheckpoint(job.directory, &error);
      Complete(job.completion, code, &error);
      lock.lock();
      continue;
    }
    if (stopping_) return;
    if (!std::exchange(chores_.release_map, false)) continue;
    lock.unlock();
    ReleaseMap();
    lock.lock();
  }
}

int32_t Engine::CheckNotStopping(kw_error* error) {
  const std::lock_guard lock(worker_mutex_);
  return stopping_ ? Fail(error, KW_CANCELLED, "the store was stopped") : KW_OK;
}

// A long job calls it between its steps.
void Engine::ReleaseMapIfDue() {
  std::unique_lock lock(worker_mutex_);
  if (!std::exchange(chores_.release_map, false)) return;
  lock.unlock();
  ReleaseMap();
}

int32_t Engine::RunCheckpoint(const std::string& directory, kw_error* error) {
  int result = mdb_env_copy2(file_->environment, directory.c_str(), MDB_CP_COMPACT);
  if (result == 0) result = layout::SyncPath(directory + "/" + layout::kLmdbData, 0);
  if (result == 0) result = layout::SyncPath(directory, O_DIRECTORY);
  if (result == 0) return KW_OK;
  Failed(error, "", result);  // For the code.
  return Fail(error, error->code, directory, ": mdb_env_copy2: ", std::string_view(mdb_strerror(result)),
              " (", result, ")");
}

// Unmaps the unlocked pages. They stay in the page cache, except those that long scans have brought in. A page that is used
// again, by an open view too, is mapped again.
void Engine::ReleaseMap() {
  // At a time: meanwhile Linux lets no thread change the address space, as malloc() may have to.
  constexpr uint64_t kPartBytes = 16 << 20;
  if (file_->map == nullptr) return;
  const uint64_t bytes = std::min(file_bytes_ / page_bytes_ * page_bytes_, map_bytes_);
  for (uint64_t at = cache_.lock.locked_bytes(); at < bytes; at += kPartBytes) {
    if (::madvise(file_->map + at, std::min(kPartBytes, bytes - at), MADV_DONTNEED) != 0) return;
  }
  cache_.scanned.EvictOldest(file_->descriptor);
  cache_.map_releases += 1;
}

}  // namespace keyway::storage_lmdb
