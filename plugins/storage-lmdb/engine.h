// SPDX-License-Identifier: Apache-2.0
//
// One LMDB environment with a named database for each table.
//
// Durability. A commit syncs its pages before it writes the meta page that refers to them, and the
// next commit's sync covers that meta page before the other one is overwritten (MDB_NOMETASYNC). So a
// power loss brings back the last batch or the one before, whole; Sync() makes the last one certain.
//
// The map. LMDB maps the file at a fixed size and can change that only when no transaction is open, while views may
// stay open for as long as a backup takes. So it is never changed: each start makes it larger than the disk, which
// costs nothing but addresses (ChooseMapBytes()). One that is full all the same is as a full disk.
//
// Disk space. A defragmentation turns free pages into holes (reclaim.cc), or else replaces the file (rewrite.cc).
#pragma once

#include <lmdb.h>

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <thread>
#include <vector>

#include "data_file.h"
#include "keyway/directory.hpp"
#include "keyway/kv_store.h"
#include "keyway/plugin.hpp"
#include "layout/disk_files.h"
#include "layout/engine_files.h"
#include "memory_lock.h"
#include "prefetcher.h"
#include "scanned_pages.h"

namespace keyway::storage_lmdb {

inline constexpr uint32_t kKeyBytesMax = 511;  // Of Debian's LMDB; checked in Open.
inline constexpr uint64_t kValueBytesMax = 1 << 30;
inline constexpr uint64_t kMapBytesMin = 1 << 20;
inline constexpr uint64_t kMapBytesMax = uint64_t{1} << 46;
inline constexpr uint64_t kTouchedBytesMax = 64 << 20;  // Then the map's pages are given back.
inline constexpr size_t kIdleReadersMax = 64;
inline constexpr size_t kJobsMax = 8;
inline constexpr std::string_view kOwnFiles[] = {layout::kLmdbData, layout::kLmdbLock};

struct Options {
  std::string directory;
  uint64_t map_bytes_min = uint64_t{64} << 30;
  uint32_t readers_max = 1024;
  uint64_t locked_bytes_max = 0;
};

struct ReadView {
  std::shared_ptr<DataFile> file;
  MDB_txn* transaction = nullptr;
  int cursors = 0;
};
struct Cursor {
  ReadView* view = nullptr;
  MDB_cursor* cursor = nullptr;
  std::string begin, end;
  bool descending = false;
  bool started = false;
  bool done = false;
  Prefetcher prefetcher;
};

// The unfinished file of rewrite.cc. It has the tables below `table`, and the keys of that table up to `last_key`.
struct Copy {
  std::shared_ptr<DataFile> file;
  uint32_t table = 0;
  std::string last_key;
  int failure = 0;  // A result of LMDB.
};

// All functions return a code and fill `error`. Threads as in keyway/kv_store.h.
class Engine {
 public:
  // For keyway/store_plugin.hpp.
  using Options = storage_lmdb::Options;
  using ReadView = storage_lmdb::ReadView;
  using Cursor = storage_lmdb::Cursor;
  static constexpr uint32_t kCaps =
      KW_KV_CAP_PINNED_CURSOR | KW_KV_CAP_CHECKPOINT | KW_KV_CAP_RECLAIM | KW_KV_CAP_NO_CHECKSUMS;
  static constexpr uint32_t kKeyBytesMax = storage_lmdb::kKeyBytesMax;
  static constexpr uint64_t kValueBytesMax = storage_lmdb::kValueBytesMax;
  static int32_t ReadOptions(const ConfigReader& config, Options* out, kw_error* error);
  static void Check(const OptionCheck& check);

  explicit Engine(Options options) : options_(std::move(options)) {}
  ~Engine() { Close(); }

  int32_t Open(const kw_host* maybe_host, kw_error* error);
  void Close();

  int32_t Write(std::span<const kw_kv_op> ops, kw_error* error);
  int32_t Sync(kw_error* error);

  int32_t OpenView(ReadView** out, kw_error* error);
  void CloseView(ReadView* view);
  int32_t Get(ReadView* view, uint32_t table, std::span<const kw_slice> keys, kw_slice* values,
              kw_error* error);
  int32_t OpenCursor(ReadView* view, uint32_t table, kw_slice begin, kw_slice end, bool descending,
                     Cursor** out, kw_error* error);
  int32_t Next(Cursor* cursor, std::span<kw_kv_pair> pairs, size_t* count, kw_error* error);
  void CloseCursor(Cursor* cursor);

  void Stats(kw_kv_stats* out) const;
  int32_t Checkpoint(const char* directory, kw_completion* completion);
  int32_t Reclaim(kw_completion* completion);

  // For tests.
  uint64_t map_releases() const { return cache_.map_releases; }

 private:
  struct Job {
    std::string directory;  // Of a checkpoint; empty: reclaim.
    kw_completion* completion;
  };

  // open.cc
  int32_t AllocateLockFile(const std::string& path, kw_error* error) const;
  int32_t OpenDataFile(const std::string& path, unsigned flags, DataFile* file, kw_error* error) const;
  static int OpenTable(MDB_txn* transaction, uint32_t table, MDB_dbi* handle);
  uint64_t ChooseMapBytes() const;
  int32_t OpenEnvironment(kw_error* error);
  int32_t OpenTables(kw_error* error);
  int32_t CheckFileSize(kw_error* error);
  static uint8_t* FindMap(int descriptor);
  void ReadAround(bool is_wanted);
  // repair.cc
  int32_t RepairFreeList(kw_error* error);
  int AbandonDamagedTables(MDB_txn* transaction, std::span<const kw_kv_op> ops) const;
  void LogAbandoned(std::string_view part, std::string_view problem) const;
  // write.cc
  int Apply(MDB_txn* transaction, std::span<const kw_kv_op> ops);
  void PrefetchDeletedLeaves(MDB_txn* transaction, std::span<const kw_kv_op> ops) const;
  int PrefetchDeletes(MDB_txn* transaction, std::span<const kw_kv_op> ops) const;
  int DeleteRange(MDB_txn* transaction, MDB_cursor* cursor, const kw_kv_op& op) const;
  int TryBatch(std::span<const kw_kv_op> ops);
  int JudgeCommit(int result, std::span<const kw_kv_op> ops);
  bool DiskIsFull(std::span<const kw_kv_op> ops) const;
  void RefreshStats(MDB_txn* transaction);
  void RefreshDiskBytes();
  void LockFileInMemory();
  void KeepLockWithinMemory(const std::stop_token& stop);
  // read.cc
  Prefetcher NewPrefetcher(MDB_txn* transaction, ScannedPages* maybe_scanned = nullptr) const;
  void PrefetchLeaves(MDB_txn* transaction, uint32_t table, std::span<const kw_slice> keys) const;
  int32_t GetValues(ReadView* view, uint32_t table, std::span<const kw_slice> keys, kw_slice* values,
                    kw_error* error);
  bool GoesOn(ReadView* view) const;
  void Touched(uint64_t bytes);
  int32_t Enqueue(Job job);
  void RunWorker();
  int32_t RunCheckpoint(const std::string& directory, kw_error* error);
  void ReleaseMap();
  void ReleaseMapIfDue();
  int32_t CheckNotStopping(kw_error* error);
  void WantReadAhead();
  void ReadAhead(std::unique_lock<std::mutex>& lock);
  // reclaim.cc
  void UncacheFreedPages();
  int32_t RunReclaim(kw_error* error);
  int PunchSome(uint64_t* next_page, bool* is_done);
  int CommitAgain();
  int FindFreePages(MDB_txn* view, std::vector<bool>* pages) const;
  // rewrite.cc
  int32_t RewriteFile(kw_error* error);
  int32_t BeginCopy(kw_error* error);
  int32_t CopyStep(kw_error* error);
  int32_t SwitchToCopy(kw_error* error);
  void RemoveCopy() const;
  // These four need the writer's mutex.
  int32_t CopyPairs(Cursor* cursor, kw_error* error);
  int32_t CheckCopy(kw_error* error) const;
  void WriteToCopy(std::span<const kw_kv_op> ops);
  void RepeatInCopy(std::span<const kw_kv_op> ops);

  // Fills `error` from a result of LMDB or an errno.
  int32_t Failed(kw_error* error, const char* call, int result) const;
  std::string DataPath() const { return options_.directory + "/" + layout::kLmdbData; }
  std::string LockPath() const { return options_.directory + "/" + layout::kLmdbLock; }
  std::string CopyPath() const { return DataPath() + ".tmp"; }

  const Options options_;  // Constant after Open.
  Logger log_;
  Clock clock_;
  Histogram commit_seconds_;
  LockedDirectory lock_;
  // Only the worker replaces it, and holds both `writer_.mutex` and `idle_mutex_` then. Other threads need one of them.
  std::shared_ptr<DataFile> file_;
  MDB_dbi tables_[KW_KV_TABLE_COUNT] = {};
  uint32_t page_bytes_ = 4096;
  uint64_t map_bytes_ = 0;

  std::atomic<uint64_t> file_bytes_ = 0;  // Holes count, too.
  std::atomic<uint64_t> disk_bytes_ = 0, live_bytes_ = 0, views_open_ = 0;
  struct {
    std::atomic<uint64_t> touched_bytes = 0;
    std::atomic<uint64_t> map_releases = 0;
    std::atomic<uint32_t> warm_gets = 0;  // Consecutive gets of several keys that did not read from the disk.
    ScannedPages scanned;
    MemoryLock lock;
    std::jthread lock_keeper;  // The worker cannot do this, because its jobs may take minutes.
  } cache_;

  std::atomic<bool> reads_around_ = false;        // Until the first write.
  mutable std::atomic<bool> has_failed_ = false;  // Anything: the page cache may not be what the disk has.

  // [store] and the worker both commit, and Linux tells only one of them that a flush has failed.
  struct {
    std::mutex mutex;  // Held from a commit or a flush until its result is judged.
    int broken = 0;    // The result that ended all writing.
    std::optional<Copy> copy;
  } writer_;

  mutable std::mutex idle_mutex_;
  std::vector<MDB_txn*> idle_;  // Reset read transactions of `file_`.

  std::mutex worker_mutex_;  // Guards what follows.
  std::condition_variable work_;
  std::deque<Job> jobs_;
  struct {
    bool release_map = false, read_ahead = false;
    bool has_read_ahead = false;  // Once is enough.
  } chores_;
  bool stopping_ = false;
  std::thread worker_;
};

}  // namespace keyway::storage_lmdb
