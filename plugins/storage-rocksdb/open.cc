// SPDX-License-Identifier: Apache-2.0
//
// Opening and closing the database; what a status of RocksDB means.
#include <rocksdb/convenience.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/listener.h>
#include <rocksdb/sst_file_manager.h>
#include <rocksdb/sst_partitioner.h>
#include <rocksdb/table.h>
#include <rocksdb/version.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <fstream>
#include <tuple>

#include "cold_merges.h"
#include "engine.h"
#include "environment.h"
#include "layout/disk_files.h"

namespace keyway::storage_rocksdb {
namespace {

constexpr size_t kBlockBytes = 8 << 10;
constexpr uint64_t kManifestBytesMax = 4 << 20;  // Then it is written anew.
constexpr uint64_t kSyncEveryBytes = 1 << 20;    // Else a large file's flush would hold up the log's.
// Tables are deleted step by step: a file system that tells the disk what is free (mount option "discard") would tell
// it of whole tables at once, and the disk takes no flush of the log meanwhile (seen: 40 ms for each of 64 MiB).
constexpr uint64_t kDeletedBytesMax = 4 << 20;
constexpr int64_t kDeletedBytesPerSecond = 256 << 20;
constexpr double kTrashRatioMax = 1;           // Of all tables: what is beyond that would be deleted at once.
// Level 0 is merged at this size, which is also the limit of the next level. So the result moves on at once, and the
// next merge does not copy it again. Under a light load, the number of files starts the merge.
constexpr uint64_t kFirstLevelBytes = 8 << 20;
constexpr int kFilesBeforeMerge = 24;
// RocksDB's own throttle falls to a few kilobytes a second during one long merge. MergePace acts well before it.
constexpr int kFilesSlow = 256, kFilesStop = 384;
// With small tables and small merges, deletes in a few places do not cause the records between them to be copied.
constexpr uint64_t kTableBytesTarget = 16 << 20, kMergeBytesMax = 64 << 20;
constexpr int kCacheShardBits = 2;  // Few threads read, and a shard must hold the indexes of many tables.

// Whether a status tells of this errno: RocksDB gives its text only.
bool IsErrno(const std::string& text, int number) {
  return text.find(std::strerror(number)) != std::string::npos;
}

// Returns the version of a newer RocksDB that has opened the database at `path`, or an empty string. RocksDB records its
// version in an OPTIONS file at each successful open, and keeps the last two of these files.
std::string FindNewerWriter(const std::string& path) {
  int own_major = 0, own_minor = 0;
  (void)std::sscanf(rocksdb::GetRocksVersionAsString().c_str(), "%d.%d", &own_major, &own_minor);
  for (const std::filesystem::path& entry : layout::ListEntries(path, "OPTIONS-")) {
    std::ifstream file(entry);
    for (std::string line; std::getline(file, line);) {
      int major = 0, minor = 0;
      if (std::sscanf(line.c_str(), " rocksdb_version=%4d.%4d", &major, &minor) != 2) continue;
      if (std::tie(major, minor) > std::tie(own_major, own_minor)) return line.substr(line.find('=') + 1, 16);
    }
  }
  return "";
}

// Returns whether `text` complains of a table format that a newer RocksDB may write. RocksDB has no code for this, and
// reports it as corruption. A number far above today's formats is damage.
bool IsNewerTableFormat(const std::string& text) {
  constexpr unsigned kFormatMax = 15;
  const size_t at = text.find("unsupported format_version");
  unsigned format = 0;
  return at != std::string::npos &&
         std::sscanf(text.c_str() + at, "unsupported format_version%*[: ]%9u", &format) == 1 &&
         format > rocksdb::BlockBasedTableOptions().format_version && format <= kFormatMax;
}

// `writer` is a version, or says that it is unknown.
int32_t RefuseNewerStore(kw_error* error, std::string_view writer, const std::string& reason) {
  return FailDetail(error, KW_FAILED_PRECONDITION, KW_DETAIL_FORMAT_TOO_NEW, "RocksDB ",
                    std::string_view(rocksdb::GetRocksVersionAsString()), " cannot read this store, written by RocksDB ",
                    writer, ". Use a build with that version, or replace the member. RocksDB reports: ",
                    std::string_view(reason));
}

// Looks at the files before RocksDB does. `*is_new`: there is no database yet.
//
// CURRENT names the newest manifest. If it is damaged or missing, and there is one manifest only, it was that one:
// RocksDB deletes the one before after it has written CURRENT.
int32_t CheckFiles(const std::string& path, bool is_cache_sound, bool* is_new, kw_error* error) {
  std::string manifest, text;
  int manifests = 0;
  bool has_tables = false;
  for (const std::filesystem::path& entry : layout::ListEntries(path)) {
    const std::string name = entry.filename();
    if (name.starts_with('.')) continue;
    const int32_t code = is_cache_sound ? KW_OK : ReadFromDisk(path + "/" + name, error);
    if (code != KW_OK) return code;
    has_tables = has_tables || name.ends_with(".sst");
    if (!name.starts_with("MANIFEST-")) continue;
    manifest = name + "\n";
    manifests += 1;
  }
  const std::string current = path + "/CURRENT", draft = path + "/CURRENT.dbtmp";
  rocksdb::Env* const files = rocksdb::Env::Default();
  const bool has_current = ::access(current.c_str(), F_OK) == 0;
  // Else it would make a new database here, and delete the rest.
  *is_new = !has_current && !has_tables;
  if (*is_new || (has_current && !rocksdb::ReadFileToString(files, current, &text).ok())) return KW_OK;
  if (text == manifest || (has_current && manifests != 1)) return KW_OK;
  if (manifests != 1)
    return Fail(error, KW_DATA_LOSS, current, ": missing, although the directory holds table files");
  rocksdb::Status status = rocksdb::WriteStringToFile(files, manifest, draft, /*should_sync=*/true);
  if (status.ok()) status = files->RenameFile(draft, current);
  if (status.ok()) return KW_OK;
  return Fail(error, KW_INTERNAL, current, ": ", std::string_view(status.ToString()));
}

}  // namespace

rocksdb::Status OpenDatabase(const rocksdb::Options& options, const std::string& path,
                             std::unique_ptr<rocksdb::DB>* database) {
#if ROCKSDB_MAJOR >= 10
  return rocksdb::DB::Open(options, path, database);
#else
  rocksdb::DB* opened = nullptr;
  const rocksdb::Status status = rocksdb::DB::Open(options, path, &opened);
  database->reset(opened);
  return status;
#endif
}

// Compactions change how much is on the disk, and what of it is needed.
class Engine::Events : public rocksdb::EventListener {
 public:
  explicit Events(Engine* engine) : engine_(engine) {}
  void OnTableFileCreationStarted(const rocksdb::TableFileCreationBriefInfo&) override {
    engine_->EndReclaimIfDiskFills();
  }
  void OnCompactionCompleted(rocksdb::DB* database, const rocksdb::CompactionJobInfo& merge) override {
    UncacheReplacedTables(merge);
    engine_->RefreshStats(database);
  }
  // The node stops after a failed write, so it needs no recovery. RocksDB's Close() can wait for one as long as the disk is full.
  void OnErrorRecoveryBegin(rocksdb::BackgroundErrorReason, rocksdb::Status error, bool* auto_recovery) override {
    if (error.severity() >= rocksdb::Status::Severity::kHardError) *auto_recovery = false;
  }

 private:
  Engine* const engine_;
};

int32_t Engine::Failed(kw_error* error, const char* call, const rocksdb::Status& status) const {
  const std::string text = status.ToString();
  // Tables are opened on demand, so a newer one may turn up after the start.
  if (status.IsCorruption() && IsNewerTableFormat(text)) return RefuseNewerStore(error, "of a newer version", text);
  if (status.IsNotSupported()) {
    return Fail(error, KW_FAILED_PRECONDITION,
                "this RocksDB lacks a compression or format that the store uses. Use a build that has it, or replace "
                "the member. ", call, ": ", std::string_view(text), ", in ", options_.directory);
  }
  int32_t code = KW_INTERNAL;
  uint32_t detail = KW_DETAIL_NONE;
  if (status.IsNoSpace() || IsErrno(text, EFBIG) || IsErrno(text, EDQUOT)) {
    code = KW_RESOURCE_EXHAUSTED;
    detail = KW_DETAIL_NO_SPACE;
  } else if (IsErrno(text, EACCES) || IsErrno(text, EPERM) || IsErrno(text, EROFS)) {
    code = KW_PERMISSION_DENIED;
  } else if (IsErrno(text, ENOMEM)) {
    code = KW_RESOURCE_EXHAUSTED;
    detail = KW_DETAIL_NO_MEMORY;
  } else if (status.IsMemoryLimit() || IsErrno(text, EMFILE) || IsErrno(text, ENFILE)) {
    code = KW_RESOURCE_EXHAUSTED;
  } else if (status.IsCorruption() || status.IsIOError()) {
    code = KW_DATA_LOSS;  // The text names the file.
  } else if (status.IsInvalidArgument()) {
    code = KW_INVALID_ARGUMENT;
  } else if (status.IsShutdownInProgress()) {
    code = KW_CANCELLED;
  }
  // The text of an error is short: the directory is said once.
  if (text.find(options_.directory) != std::string::npos) {
    return FailDetail(error, code, detail, call, ": ", std::string_view(text));
  }
  return FailDetail(error, code, detail, options_.directory, ": ", call, ": ", std::string_view(text));
}

rocksdb::Options Engine::DatabaseOptions() {
  rocksdb::Options options;
  options.env = environment_.get();
  options.info_log = NewInfoLog(log_);
  options.info_log_level = rocksdb::WARN_LEVEL;
  options.listeners.push_back(std::make_shared<Events>(this));
  options.paranoid_checks = true;
  options.max_open_files = options_.open_files_max;
  options.max_file_opening_threads = 1;
  options.max_background_jobs = options_.background_jobs_max;
  options.max_manifest_file_size = kManifestBytesMax;
  options.bytes_per_sync = kSyncEveryBytes;
  options.wal_bytes_per_sync = kSyncEveryBytes;
  options.stats_dump_period_sec = 0;
  options.stats_persist_period_sec = 0;
  options.sst_file_manager.reset(rocksdb::NewSstFileManager(environment_.get(), options.info_log, "",
                                                            kDeletedBytesPerSecond, true, nullptr,
                                                            kTrashRatioMax, kDeletedBytesMax));
  options.avoid_unnecessary_blocking_io = true;  // Closing a cursor deletes no file.
  // A torn end of the log is normal after a crash; damage before it is not.
  options.wal_recovery_mode = rocksdb::WALRecoveryMode::kTolerateCorruptedTailRecords;
  // There is one writer.
  options.allow_concurrent_memtable_write = false;
  options.enable_write_thread_adaptive_yield = false;

  options.write_buffer_size = options_.write_buffer_bytes;
  options.max_write_buffer_number = 2;
  options.compression = options_.compression;
  // Releases up to 0.4 use universal compaction. Either style opens the other's files if the number of levels is equal.
  options.compaction_style = rocksdb::kCompactionStyleLevel;
  options.level_compaction_dynamic_level_bytes = true;
  options.sst_partitioner_factory = rocksdb::NewSstPartitionerFixedPrefixFactory(1);
  options.max_bytes_for_level_base = kFirstLevelBytes;
  options.target_file_size_base = kTableBytesTarget;
  options.max_compaction_bytes = kMergeBytesMax;
  options.level0_file_num_compaction_trigger = kFilesBeforeMerge;
  options.level0_slowdown_writes_trigger = kFilesSlow;
  options.level0_stop_writes_trigger = kFilesStop;
  options.optimize_filters_for_hits = true;  // Nearly all that is asked for is there.

  rocksdb::BlockBasedTableOptions table;
  table.block_cache = rocksdb::NewLRUCache(options_.block_cache_bytes, kCacheShardBits);
  table.block_size = kBlockBytes;
  table.cache_index_and_filter_blocks = true;  // Within the cache's size, however large the store.
  table.cache_index_and_filter_blocks_with_high_priority = true;
  table.pin_l0_filter_and_index_blocks_in_cache = true;
  table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
  options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  return options;
}

int32_t Engine::Open(const kw_host* maybe_host, kw_error* error) {
  log_ = Logger(maybe_host);
  clock_ = Clock(maybe_host);
  commit_seconds_ = Histogram(maybe_host, "etcd_disk_backend_commit_duration_seconds",
                              "The latency distributions of commit called by the storage engine.",
                              Histogram::Exponential(0.001, 2, 14));
  if (const int32_t code = lock_.Open(options_.directory, kOwnFiles, log_, error); code != KW_OK) return code;
  // RocksDB does not make its directory's name durable, and a rebuild may have been killed just after its exchange.
  int result = MakeDirectories(DatabasePath());
  if (result == 0) result = layout::SyncPath(options_.directory, O_DIRECTORY);
  if (result != 0) {
    Close();
    return FailErrno(error, DatabasePath(), "mkdir or fsync", result);
  }
  RemoveCopy();
  environment_ = NewEnvironment(&pace_);
  rocksdb::Options options = DatabaseOptions();
  const std::string path = DatabasePath();
  bool is_new = false;
  if (const int32_t code = CheckFiles(path, lock_.was_sound(), &is_new, error); code != KW_OK) {
    Close();
    return code;
  }
  options.create_if_missing = is_new;
  std::unique_ptr<rocksdb::DB> database;
  const rocksdb::Status status = OpenDatabase(options, path, &database);
  if (!status.ok()) {
    // RocksDB reports every structure that it does not know as corruption. Only the writer's version can tell.
    const std::string writer = status.IsCorruption() ? FindNewerWriter(path) : "";
    const int32_t code =
        writer.empty() ? Failed(error, "open", status) : RefuseNewerStore(error, writer, status.ToString());
    Close();
    return code;
  }
  database_ = std::move(database);
  RefreshStats(database_.get());
  purge_.NotePurgeEnded(disk_bytes_);
  worker_ = std::thread([this] { RunWorker(); });
  log_.Info("store_opened", {{"directory", std::string_view(options_.directory)},
                             {"disk_bytes", disk_bytes_.load()},
                             {"live_bytes", live_bytes_.load()}});
  return KW_OK;
}

void Engine::Close() {
  if (worker_.joinable()) {
    {
      std::lock_guard lock(worker_mutex_);
      stopping_ = true;
    }
    work_.notify_all();
    is_reclaim_cancelled_ = true;
    // Writes the memtable to a file and ends all merges: a reclaim may be waiting for one.
    // It drops a memtable that a reclaim is just flushing. That one has no synced write, because Sync() waits for it.
    if (database_ != nullptr) rocksdb::CancelAllBackgroundWork(database_.get(), /*wait=*/false);
    worker_.join();
  }
  if (database_ != nullptr && views_open_ != 0) {
    // Whoever still reads would crash: the database stays until the process ends.
    log_.Error("views_open_at_stop", {{"views", views_open_.load()}});
    (void)database_.release();
    (void)environment_.release();
    return;
  }
  bool is_sound = database_ != nullptr && failure_.code == KW_OK;
  if (database_ != nullptr) {
    const rocksdb::Status status = database_->Close();
    is_sound = is_sound && status.ok();
    if (!status.ok()) log_.Error("store_close_failed", {{"error", std::string_view(status.ToString())}});
  }
  database_.reset();
  environment_.reset();
  is_sound ? lock_.CloseSound() : lock_.Close();
}

}  // namespace keyway::storage_rocksdb
