// SPDX-License-Identifier: Apache-2.0
#include "offline/rewrite.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <functional>
#include <vector>

#include "keyway/crc32c.h"
#include "keyway/formats.h"
#include "keyway/owner.hpp"
#include "keyway/slice.hpp"
#include "layout/disk_files.h"
#include "layout/work_directories.h"
#include "offline/store_size.h"
#include "output/progress.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

constexpr size_t kBatchBytes = 16 << 20;  // As in a restore. RocksDB writes a batch of this size directly as a table.
constexpr size_t kBatchOps = 1 << 18;
// The index checkpoint (kernel/state/store_format.h), which a member rebuilds from its records.
constexpr uint32_t kCheckpointTable = 6;

std::string ErrnoText(const std::string& path, const char* call) {
  return path + ": " + call + ": " + std::strerror(errno);
}

std::string SyncPath(const std::string& path) {
  const int number = layout::SyncPath(path, 0);
  return number == 0 ? "" : path + ": fsync: " + std::strerror(number);
}

// The files of the copy, their directories, and the directory that holds it.
std::string SyncTree(const std::string& root) {
  std::error_code code;
  for (const auto& entry : fs::recursive_directory_iterator(root, code)) {
    if (const std::string error = SyncPath(entry.path()); !error.empty()) return error;
  }
  if (code) return root + ": " + code.message();
  return SyncPath(root);
}

std::string ParentOf(const std::string& path) {
  const fs::path parent = fs::path(path).parent_path();
  return parent.empty() ? "." : parent.string();
}

// The directory DIR.rewrite, locked, and emptied of what an earlier run left.
class WorkDirectory {
 public:
  explicit WorkDirectory(const std::string& destination)
      : path_(destination + layout::kRewriteSuffix) {}
  ~WorkDirectory() {
    if (lock_ < 0) return;
    std::error_code ignored;
    fs::remove_all(path_, ignored);
    ::close(lock_);
  }
  std::string Open() {
    ::umask(077);  // Not each engine chooses the mode of its files.
    const bool is_new = ::mkdir(path_.c_str(), 0700) == 0;
    if (!is_new && errno != EEXIST) {
      return ErrnoText(path_, "mkdir") + " (as user " + std::to_string(::geteuid()) + ")";
    }
    struct stat info;
    if (::lstat(path_.c_str(), &info) != 0) return ErrnoText(path_, "lstat");
    // On a volume that forces an owner or a mode, even a new directory is not private.
    const bool is_private = info.st_uid == ::geteuid() && (info.st_mode & 022) == 0;
    if (!S_ISDIR(info.st_mode) || (!is_new && !is_private)) {
      return path_ +
             ": the rewrite needs this path as its work directory, but it was not created by a rewrite of "
             "this user. Remove it";
    }
    const std::string lock = path_ + "/LOCK";
    lock_ = ::open(lock.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (lock_ < 0) return ErrnoText(lock, "open");
    if (::flock(lock_, LOCK_EX | LOCK_NB) != 0) {
      ::close(lock_);
      lock_ = -1;
      return path_ + ": another rewrite is running in this directory";
    }
    std::error_code code;
    fs::remove_all(store(), code);
    return code ? store() + ": " + code.message() : "";
  }
  std::string store() const { return path_ + "/" + layout::kRewriteStore; }

 private:
  const std::string path_;
  int lock_ = -1;
};

// Nothing can be renamed to it, though it is an empty directory. What is bound into the same file system has its device, and
// the root of a Btrfs subvolume is no mount point.
bool IsMountPoint(const std::string& directory) {
  struct statx here = {}, above = {};
  const bool is_known = ::statx(AT_FDCWD, directory.c_str(), 0, 0, &here) == 0 &&
                        ::statx(AT_FDCWD, (directory + "/..").c_str(), 0, 0, &above) == 0;
  return is_known && ((here.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0 ||
                      here.stx_dev_major != above.stx_dev_major || here.stx_dev_minor != above.stx_dev_minor);
}

std::string CheckPlaces(const std::string& from, const std::string& to) {
  std::error_code code;
  if (!fs::is_directory(from, code)) return from + ": no such directory";
  if (fs::is_empty(from, code)) return from + ": an empty directory, not a store";
  if (fs::is_symlink(to, code)) return to + ": a link whose target does not exist";  // Others are resolved.
  if (fs::exists(to, code) && !fs::is_directory(to, code)) return to + ": not a directory";
  if (IsMountPoint(to)) {
    return to +
           ": a file system is mounted here, so the copy cannot be renamed to it. Specify a subdirectory";
  }
  if (fs::is_directory(to, code) && !fs::is_empty(to, code)) {
    return to + ": not empty. Specify a directory that is empty or does not exist";
  }
  if (!fs::is_directory(ParentOf(to), code)) return ParentOf(to) + ": no such directory";
  return "";
}

// Returns why the index checkpoint cannot be copied, or an empty text.
std::string CheckIndexCheckpoint(StoreEngine* engine) {
  kw_kv_view* view = nullptr;
  std::string error = engine->OpenView(&view);
  if (!error.empty()) return error;
  std::string previous;
  error = engine->Scan(view, kCheckpointTable, [&](kw_slice key, kw_slice /*value*/) -> std::string {
    if (key.len > engine->table().key_bytes_max || View(key) <= previous) return "a key is damaged";
    previous = View(key);
    return "";
  });
  engine->CloseView(view);
  return error;
}

// Sums of everything in `engine`, and a visit of each pair.
std::string ScanAll(StoreEngine* engine, StoreSum* sum,
                    const std::function<std::string(uint32_t, kw_slice, kw_slice)>& visit) {
  kw_kv_view* view = nullptr;
  std::string error = engine->OpenView(&view);
  if (!error.empty()) return error;
  for (uint32_t table = 0; table < KW_KV_TABLE_COUNT && error.empty(); ++table) {
    if (table == kCheckpointTable && !sum->checkpoint_damage.empty()) continue;
    error = engine->Scan(view, table, [&](kw_slice key, kw_slice value) {
      sum->tables[table].Add(key, value);
      return visit(table, key, value);
    });
  }
  engine->CloseView(view);
  return error;
}

// A newer format may keep data where a copy of the known tables would miss it. The item "format" of table 0 is a u32
// and its CRC-32C (kernel/state/store_format.h).
std::string CheckStoreFormat(StoreEngine* engine) {
  kw_kv_view* view = nullptr;
  std::string error = engine->OpenView(&view);
  if (!error.empty()) return error;
  error = engine->Scan(view, 0, [engine](kw_slice key, kw_slice value) -> std::string {
    uint32_t mark[2];
    if (View(key) != "format" || value.len != sizeof mark) return "";
    std::memcpy(mark, value.ptr, sizeof mark);
    if (mark[0] <= kStoreFormat || kw_crc32c(0, mark, sizeof mark[0]) != mark[1]) return "";
    return engine->data_directory() + ": the store has format " + std::to_string(mark[0]) +
           ", and this version of Keyway reads formats 1 to " + std::to_string(kStoreFormat) +
           ". Nothing was changed. Use the newer version that wrote it";
  });
  engine->CloseView(view);
  return error;
}

std::string Copy(StoreEngine* from, StoreEngine* to, Progress* progress, StoreSum* sum) {
  const uint64_t total_bytes = EstimateStoreBytes(from->table(), from->plugin());
  progress->Report("copying", 0, total_bytes);
  // The bytes of a batch; slices are made when it is complete.
  struct Item {
    uint32_t table;
    size_t key_bytes, value_bytes;
  };
  std::string bytes;
  std::vector<Item> items;
  const auto flush = [&]() -> std::string {
    std::vector<kw_kv_op> ops;
    const auto* at = reinterpret_cast<const uint8_t*>(bytes.data());
    for (const Item& item : items) {
      ops.push_back({KW_KV_PUT, item.table, {at, item.key_bytes}, {at + item.key_bytes, item.value_bytes}});
      at += item.key_bytes + item.value_bytes;
    }
    std::string error = to->Write(ops);
    if (error.empty()) error = to->Sync();  // One fsync at the end would stall the other users of the disk.
    items.clear();
    bytes.clear();
    progress->Report("copying", sum->Total().bytes, total_bytes);
    return error;
  };
  const std::string error =
      ScanAll(from, sum, [&](uint32_t table, kw_slice key, kw_slice value) -> std::string {
        if (key.len > to->table().key_bytes_max || value.len > to->table().value_bytes_max) {
          return "table " + std::to_string(table) + " holds a key of " + std::to_string(key.len) +
                 " bytes with a value of " + std::to_string(value.len) + "; " + to->id() +
                 " accepts at most " + std::to_string(to->table().key_bytes_max) + " and " +
                 std::to_string(to->table().value_bytes_max);
        }
        items.push_back({table, key.len, value.len});
        bytes.append(reinterpret_cast<const char*>(key.ptr), key.len);
        bytes.append(reinterpret_cast<const char*>(value.ptr), value.len);
        return bytes.size() >= kBatchBytes || items.size() >= kBatchOps ? flush() : "";
      });
  if (!error.empty()) return error;
  return items.empty() ? "" : flush();
}

std::string Verify(StoreEngine* engine, const StoreSum& expected, Progress* progress) {
  StoreSum found;
  uint64_t pairs = 0;
  const std::string error = ScanAll(engine, &found, [&](uint32_t, kw_slice, kw_slice) {
    if (pairs++ % 64 == 0) progress->Report("verifying", found.Total().bytes, expected.Total().bytes);
    return std::string();
  });
  progress->Report("verifying", found.Total().bytes, expected.Total().bytes);
  if (!error.empty()) return error;
  for (uint32_t table = 0; table < KW_KV_TABLE_COUNT; ++table) {
    const TableSum &was = expected.tables[table], &is = found.tables[table];
    if (was == is) continue;
    return "the copy differs in table " + std::to_string(table) + ": " + std::to_string(is.pairs) + " of " +
           std::to_string(was.pairs) + " pairs, " + std::to_string(is.bytes) + " of " +
           std::to_string(was.bytes) + " bytes, CRC-32C " + std::to_string(is.crc) + ", not " +
           std::to_string(was.crc);
  }
  return "";
}

}  // namespace

void TableSum::Add(kw_slice key, kw_slice value) {
  const uint64_t lengths[2] = {key.len, value.len};
  crc = kw_crc32c(crc, lengths, sizeof lengths);
  crc = kw_crc32c(crc, key.ptr, key.len);
  crc = kw_crc32c(crc, value.ptr, value.len);
  pairs += 1;
  bytes += key.len + value.len;
}

TableSum StoreSum::Total() const {
  TableSum total;
  for (const TableSum& table : tables) {
    total.pairs += table.pairs;
    total.bytes += table.bytes;
  }
  return total;
}

std::string RewriteStore(StoreEngine* from, StoreEngine* to, StoreSum* out) {
  std::string destination = to->data_directory();
  while (destination.size() > 1 && destination.back() == '/') destination.pop_back();
  // The copy is made beside what a link leads to, and takes that one's place.
  std::error_code code;
  if (fs::exists(destination, code)) destination = fs::canonical(destination, code);
  if (code) return to->data_directory() + ": " + code.message();
  std::string error = CheckPlaces(from->data_directory(), destination);
  if (error.empty()) error = BecomeOwnerOf(from->data_directory());
  if (!error.empty()) return error;
  Progress progress;
  progress.Report("opening");
  error = from->Start();  // Refused while a node uses it.
  if (error.empty()) error = CheckStoreFormat(from);
  if (!error.empty()) return error;
  out->checkpoint_damage = CheckIndexCheckpoint(from);
  WorkDirectory work(destination);
  error = work.Open();
  if (!error.empty()) return error;
  to->set_data_directory(work.store());
  error = to->Start();
  if (error.empty()) error = Copy(from, to, &progress, out);
  if (error.empty() && out->Total().pairs == 0) error = from->data_directory() + ": the store is empty";
  to->Stop();
  if (error.empty()) error = to->Start();  // What is on the disk counts.
  if (error.empty()) error = Verify(to, *out, &progress);
  to->Stop();
  from->Stop();
  if (error.empty()) error = SyncTree(work.store());
  if (!error.empty()) return error;
  if (std::rename(work.store().c_str(), destination.c_str()) != 0) return ErrnoText(destination, "rename");
  progress.Hide();
  if (!out->checkpoint_damage.empty()) {
    std::fprintf(stderr, "Note: the damaged index checkpoint was left out, and the member will rebuild it: %s\n",
                 out->checkpoint_damage.c_str());
  }
  return SyncPath(ParentOf(destination));
}

}  // namespace keyway::ctl
