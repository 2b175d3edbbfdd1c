// SPDX-License-Identifier: Apache-2.0
//
// Opening and closing the environment, and what can be told about a damaged file.
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>

#include "engine.h"
#include "file_check.h"
#include "map_guard.h"

namespace keyway::storage_lmdb {
namespace {

// Of a disk that says it has no end, as those in a network do.
constexpr uint64_t kDiskBytesMax = uint64_t{4} << 40;

bool AddressSpaceIsThere(uint64_t bytes) {
  void* address = ::mmap(nullptr, bytes, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  if (address == MAP_FAILED) return false;
  ::munmap(address, bytes);
  return true;
}

// The previews of LMDB 1.0 are numbered from 0.9.90, and have its file format.
constexpr bool IsSupportedLmdb(int major, int minor, int patch) { return major == 0 && minor == 9 && patch < 90; }
static_assert(IsSupportedLmdb(MDB_VERSION_MAJOR, MDB_VERSION_MINOR, MDB_VERSION_PATCH),
              "storage-lmdb needs LMDB 0.9. See docs/start/install.md.");

// Each format's library calls the files of the other one invalid, so this must run before LMDB sees the file.
int32_t CheckLmdbVersions(const std::string& data_path, kw_error* error) {
  int major = 0, minor = 0, patch = 0;
  mdb_version(&major, &minor, &patch);
  if (!IsSupportedLmdb(major, minor, patch)) {
    return Fail(error, KW_FAILED_PRECONDITION, "LMDB ", major, ".", minor, ".", patch,
                " is loaded, but this plugin needs LMDB 0.9, which has another file format. The store is unchanged. "
                "Install LMDB 0.9, or name its folder in LD_LIBRARY_PATH");
  }
  if (!HasFormatOfLmdb1(data_path)) return KW_OK;
  return FailDetail(error, KW_FAILED_PRECONDITION, KW_DETAIL_FORMAT_TOO_NEW,
                    "the store has the format of LMDB 1.0, and this plugin reads that of 0.9. It is unchanged. Convert "
                    "it with mdb_dump of 1.0 and mdb_load of 0.9, or replace the member: ",
                    std::string_view(data_path));
}

}  // namespace

int32_t Engine::Failed(kw_error* error, const char* call, int result) const {
  has_failed_ = true;
  int32_t code = KW_INTERNAL;
  uint32_t detail = KW_DETAIL_NONE;
  switch (result) {
    case MDB_CORRUPTED:
    case MDB_PAGE_NOTFOUND:
    case MDB_INVALID:
    case MDB_PANIC:
    case MDB_BAD_TXN:      // It has met a damaged page before.
    case MDB_CURSOR_FULL:  // A tree that is too deep: it goes in a circle.
    case EIO:
    case kUnreadable:
      code = KW_DATA_LOSS;
      break;
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
      code = KW_RESOURCE_EXHAUSTED;
      detail = KW_DETAIL_NO_SPACE;
      break;
    case MDB_MAP_FULL:
    case MDB_TXN_FULL:
    case MDB_READERS_FULL:
    case ENOMEM:
    case EMFILE:
    case ENFILE:
      code = KW_RESOURCE_EXHAUSTED;
      detail = DetailOfErrno(result);
      break;
    case MDB_BAD_VALSIZE:
      code = KW_INVALID_ARGUMENT;
      break;
    case MDB_VERSION_MISMATCH:
      code = KW_FAILED_PRECONDITION;
      break;
    case EACCES:
    case EPERM:
    case EROFS:
      code = KW_PERMISSION_DENIED;
      break;
    default:
      break;
  }
  if (result == MDB_MAP_FULL) {
    return Fail(error, code, DataPath(), ": the file has filled its map of ", map_bytes_,
                " bytes. Restart the node to extend the map by map_size, and check ulimit -v");
  }
  if (result == kUnreadable) {
    const std::lock_guard lock(idle_mutex_);
    const uintptr_t map = file_ == nullptr ? 0 : reinterpret_cast<uintptr_t>(file_->map);
    if (map == 0 || bad_address - map >= map_bytes_)
      return Fail(error, code, DataPath(), ": ", call, ": a page is damaged");
    return Fail(error, code, DataPath(), ": ", call, ": the disk cannot read page ",
                (bad_address - map) / page_bytes_);
  }
  return FailDetail(error, code, detail, DataPath(), ": ", call, ": ", std::string_view(mdb_strerror(result)),
                    " (", result, ")");
}

// LMDB maps this file to write into it: without a block behind it, a page is a SIGBUS on a full disk.
int32_t Engine::AllocateLockFile(const std::string& path, kw_error* error) const {
  constexpr off_t kReaderBytes = 64,
                  kHeadBytes = 4096;  // At least those of LMDB; it takes a longer file too.
  const int file = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  if (file < 0) return Failed(error, "open of lock.mdb", errno);
  const int result = ::posix_fallocate(file, 0, kHeadBytes + kReaderBytes * options_.readers_max);
  ::close(file);
  return result == 0 || IsUnsupportedCall(result) ? KW_OK : Failed(error, "space for lock.mdb", result);
}

// The file, and room for it to grow: so much that the disk is full first. Under a limit on addresses (ulimit -v), what
// the options ask for, or as much of it as there is. 0 if not even the file fits.
uint64_t Engine::ChooseMapBytes() const {
  struct stat file = {};
  struct statvfs disk = {};
  (void)::stat(DataPath().c_str(), &file);
  (void)::statvfs(options_.directory.c_str(), &disk);
  const uint64_t disk_bytes = std::min<uint64_t>(disk.f_blocks * disk.f_frsize, kDiskBytesMax);
  const auto file_bytes = static_cast<uint64_t>(file.st_size);
  rlimit limit = {};
  const bool is_limited = ::getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY;
  uint64_t room = is_limited ? 0 : 2 * disk_bytes;
  // Some processors have few addresses: as many again are left to the rest of the process.
  while (room > options_.map_bytes_min && !AddressSpaceIsThere(file_bytes + 2 * room)) room /= 2;
  room = std::max(room, options_.map_bytes_min);
  while (room >= kMapBytesMin && !AddressSpaceIsThere(file_bytes + room)) room /= 2;
  return room < kMapBytesMin ? 0 : (file_bytes + room) / kMapBytesMin * kMapBytesMin;
}

// `path` is that of the data file. Without MDB_NOSUBDIR in `flags`, it must be DataPath().
int32_t Engine::OpenDataFile(const std::string& path, unsigned flags, DataFile* file, kw_error* error) const {
  int result = mdb_env_create(&file->environment);
  if (result != 0) return Failed(error, "mdb_env_create", result);
  InstallMapGuard(file->environment);
  result = mdb_env_set_userctx(file->environment, file);
  if (result == 0) result = mdb_env_set_mapsize(file->environment, map_bytes_);
  if (result == 0) result = mdb_env_set_maxdbs(file->environment, KW_KV_TABLE_COUNT);
  if (result == 0) result = mdb_env_set_maxreaders(file->environment, options_.readers_max);
  if (result != 0) return Failed(error, "mdb_env_set", result);
  struct stat before = {};
  const bool is_new = ::stat(path.c_str(), &before) == 0 ? before.st_size == 0 : errno == ENOENT;
  // NOTLS: a view may change threads. NORDAHEAD: if ReadAround() cannot find the map.
  result = mdb_env_open(file->environment, ((flags & MDB_NOSUBDIR) != 0 ? path : options_.directory).c_str(),
                        flags | MDB_NOTLS | MDB_NORDAHEAD | MDB_NOMETASYNC, 0600);
  // A full disk may have taken one of its first two pages, and such a file is never opened again.
  if (result != 0 && is_new) (void)::unlink(path.c_str());
  if (result != 0) return Failed(error, "mdb_env_open", result);
  file->descriptor = ::open(path.c_str(), O_RDWR | O_CLOEXEC);
  if (file->descriptor < 0) return Failed(error, "open", errno);
  file->map = FindMap(file->descriptor);
  return KW_OK;
}

int32_t Engine::OpenEnvironment(kw_error* error) {
  map_bytes_ = ChooseMapBytes();
  if (map_bytes_ == 0) return Failed(error, "mmap", ENOMEM);
  auto file = std::make_shared<DataFile>();
  if (const int32_t code = OpenDataFile(DataPath(), 0, file.get(), error); code != KW_OK) return code;
  file_ = std::move(file);
  if (mdb_env_get_maxkeysize(file_->environment) < static_cast<int>(kKeyBytesMax)) {
    return Fail(error, KW_FAILED_PRECONDITION, "this LMDB takes keys of ",
                mdb_env_get_maxkeysize(file_->environment), " bytes only");
  }
  int dead_readers = 0;  // We hold LOCK, so whoever has a slot is gone.
  int result = mdb_reader_check(file_->environment, &dead_readers);
  if (result != 0) return Failed(error, "mdb_reader_check", result);
  result = layout::SyncPath(options_.directory, O_DIRECTORY);  // LMDB does not make the name of a new file durable.
  if (result != 0) return Failed(error, "fsync of the directory", result);
  // Reading around would bring holes into memory, and the lock would keep them there.
  ReadAround(options_.locked_bytes_max == 0);
  return KW_OK;
}

// Whether a page that is not in memory comes with its surroundings. A start reads all records before it writes any,
// which takes a tenth of the time so; reads of single records afterwards would only fill the memory.
void Engine::ReadAround(bool is_wanted) {
  reads_around_ = is_wanted;
  if (file_->map != nullptr) (void)::madvise(file_->map, map_bytes_, is_wanted ? MADV_NORMAL : MADV_RANDOM);
}

int Engine::OpenTable(MDB_txn* transaction, uint32_t table, MDB_dbi* handle) {
  const char name[2] = {static_cast<char>('0' + table), '\0'};
  return Guarded([&] { return mdb_dbi_open(transaction, name, MDB_CREATE, handle); });
}

int32_t Engine::OpenTables(kw_error* error) {
  MDB_txn* transaction = nullptr;
  int result = mdb_txn_begin(file_->environment, nullptr, 0, &transaction);
  if (result != 0) return Failed(error, "mdb_txn_begin", result);
  for (uint32_t table = 0; table < KW_KV_TABLE_COUNT && result == 0; ++table) {
    result = OpenTable(transaction, table, &tables_[table]);
  }
  if (result != 0) {
    mdb_txn_abort(transaction);
    return Failed(error, "mdb_dbi_open", result);
  }
  MDB_stat stat;
  if (mdb_stat(transaction, tables_[0], &stat) == 0) page_bytes_ = stat.ms_psize;
  RefreshStats(transaction);
  result = Guarded([&] { return mdb_txn_commit(transaction); });
  if (result == kUnreadable) mdb_txn_abort(transaction);
  if (result != 0) return Failed(error, "mdb_txn_commit", result);
  RefreshDiskBytes();
  return Sync(error);
}

// A page behind the end of the file would be a SIGBUS at its first use. The file may end early without
// harm, if its last pages were allocated and given up in one transaction; so it is looked at closely.
int32_t Engine::CheckFileSize(kw_error* error) {
  struct stat info;
  if (::fstat(file_->descriptor, &info) != 0) return Failed(error, "fstat", errno);
  const auto file_bytes = static_cast<uint64_t>(info.st_size);
  MDB_envinfo environment;
  MDB_stat stat;
  mdb_env_info(file_->environment, &environment);
  mdb_env_stat(file_->environment, &stat);  // Both read the meta page only.
  const uint64_t expected = (uint64_t{environment.me_last_pgno} + 1) * stat.ms_psize;
  if (file_bytes >= expected) return KW_OK;
  log_.Warn("file_short",
            {{"file", std::string_view(DataPath())}, {"bytes", file_bytes}, {"bytes_expected", expected}});
  const std::string problem = CheckFile(file_->descriptor);
  if (problem.empty()) return KW_OK;
  return Fail(error, KW_DATA_LOSS, DataPath(), ": the file ends at byte ", file_bytes, " of ", expected, ": ",
              std::string_view(problem));
}

// Where the file is mapped, NULL if that cannot be told: LMDB does not, so the kernel is asked.
uint8_t* Engine::FindMap(int descriptor) {
  struct stat info;
  if (::fstat(descriptor, &info) != 0) return nullptr;
  std::FILE* maps = std::fopen("/proc/self/maps", "re");
  if (maps == nullptr) return nullptr;
  uint8_t* address = nullptr;
  char line[4608];
  while (address == nullptr && std::fgets(line, sizeof line, maps) != nullptr) {
    unsigned long long begin = 0, offset = 0, inode = 0;
    const int fields = std::sscanf(line, "%llx-%*x %*4s %llx %*s %llu", &begin, &offset, &inode);
    const bool is_file = fields == 3 && offset == 0 && inode == info.st_ino;
    if (is_file && std::strstr(line, (std::string("/") + layout::kLmdbData).c_str()) != nullptr) {
      address = reinterpret_cast<uint8_t*>(begin);
    }
  }
  std::fclose(maps);
  return address;
}

int32_t Engine::Open(const kw_host* maybe_host, kw_error* error) {
  log_ = Logger(maybe_host);
  clock_ = Clock(maybe_host);
  commit_seconds_ = Histogram(maybe_host, "etcd_disk_backend_commit_duration_seconds",
                              "The latency distributions of commit called by the storage engine.",
                              Histogram::Exponential(0.001, 2, 14));
  int32_t code = CheckLmdbVersions(DataPath(), error);
  if (code == KW_OK) code = lock_.Open(options_.directory, kOwnFiles, log_, error);
  if (code == KW_OK) RemoveCopy();
  if (code == KW_OK) code = AllocateLockFile(LockPath(), error);
  if (code == KW_OK && !lock_.was_sound()) code = ReadFromDisk(DataPath(), error);
  if (code == KW_OK) code = OpenEnvironment(error);
  if (code == KW_OK) code = CheckFileSize(error);
  if (code == KW_OK) code = RepairFreeList(error);
  if (code == KW_OK) code = OpenTables(error);
  if (code != KW_OK) {
    Close();
    return code;
  }
  if (options_.locked_bytes_max != 0) {
    cache_.lock.Limit(options_.locked_bytes_max, ReadMemoryLimit(resources::Cgroups()), log_);
    LockFileInMemory();
    ReadAround(true);
    cache_.lock_keeper = std::jthread([this](const std::stop_token& stop) { KeepLockWithinMemory(stop); });
  }
  worker_ = std::thread([this] { RunWorker(); });
  log_.Info("store_opened", {{"file", std::string_view(DataPath())},
                             {"disk_bytes", disk_bytes_.load()},
                             {"live_bytes", live_bytes_.load()},
                             {"map_bytes", map_bytes_}});
  return KW_OK;
}

void Engine::Close() {
  cache_.lock_keeper = {};
  if (worker_.joinable()) {
    {
      std::lock_guard lock(worker_mutex_);
      stopping_ = true;
    }
    work_.notify_all();
    worker_.join();
  }
  for (MDB_txn* transaction : idle_) mdb_txn_abort(transaction);
  idle_.clear();
  const bool is_sound = file_ != nullptr && !has_failed_ && mdb_env_sync(file_->environment, 1) == 0;
  // An open view keeps its file mapped, because its reader would crash otherwise.
  if (file_ != nullptr && views_open_ != 0) log_.Error("views_open_at_stop", {{"views", views_open_.load()}});
  file_.reset();
  is_sound ? lock_.CloseSound() : lock_.Close();
}

}  // namespace keyway::storage_lmdb
