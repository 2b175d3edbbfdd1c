// SPDX-License-Identifier: Apache-2.0
#include "offline/rewrite.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cstdio>
#include <cstring>
#include <filesystem>
#include <functional>
#include <vector>

#include "cli/context.h"
#include "host/common/directory_swap.h"
#include "keyway/crc32c.h"
#include "keyway/formats.h"
#include "keyway/owner.hpp"
#include "keyway/slice.hpp"
#include "layout/disk_files.h"
#include "layout/work_directories.h"
#include "offline/member_files.h"
#include "offline/store_size.h"
#include "output/progress.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

constexpr size_t kBatchBytes = 16 << 20;  // As in a restore. RocksDB writes a batch of this size directly as a table.
constexpr size_t kBatchOps = 1 << 18;
// The index checkpoint (kernel/state/store_format.h), which a member rebuilds from its records.
constexpr uint32_t kCheckpointTable = 6;

constexpr char kRewriteCommand[] = "keywayctl store rewrite";

// A store on a volume of root belongs to the owner of its files.
std::string BecomeOwnerOfStore(const std::string& store) {
  const DataOwner owner = FindDataOwner(store, {store});
  return BecomeOwnerOf(owner.path.empty() ? store : owner.path);
}

// Deletes the work directory of an interrupted command of a release up to 0.7, if this user has created it.
void DeleteOldWorkDirectory(const fs::path& path) {
  struct stat status = {};
  if (::lstat(path.c_str(), &status) != 0 || !S_ISDIR(status.st_mode) || status.st_uid != ::geteuid()) return;
  std::error_code ignored;
  if (CheckNotInUse(path).empty()) fs::remove_all(path, ignored);
}

std::string CheckPlaces(const std::string& from, const std::string& to) {
  std::error_code code;
  if (!fs::is_directory(from, code)) return from + ": no such directory";
  if (layout::ListPluginEntries(from, &code).empty() && !code) return from + ": an empty directory, not a store";
  if (fs::is_symlink(to, code)) return to + ": a link whose target does not exist";  // Others are resolved.
  if (fs::exists(to, code) && !fs::is_directory(to, code)) return to + ": not a directory";
  const fs::path parent = fs::absolute(to, code).parent_path();
  return fs::is_directory(parent, code) ? "" : parent.string() + ": no such directory";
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

std::string Copy(StoreEngine* from, StoreEngine* to, uint64_t total_bytes, Progress* progress, StoreSum* sum) {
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

// Builds the copy in `swap`, whose directory is `destination`, verifies it and installs it.
std::string CopyAndInstall(StoreEngine* from, StoreEngine* to, const std::string& destination, DirectorySwap* swap,
                           const SwapPlan& plan, StoreSum* out) {
  ::umask(077);  // Not each engine chooses the mode of its files.
  Progress progress;
  progress.Report("opening");
  std::string error = from->Start();  // Refused while a node uses it.
  if (error.empty()) error = CheckStoreFormat(from);
  if (!error.empty()) return error;
  out->checkpoint_damage = CheckIndexCheckpoint(from);
  const uint64_t total_bytes = EstimateStoreBytes(from->table(), from->plugin());
  // The estimate comes from samples, so it is lowered.
  error = MessageOf(swap->Begin({.bytes = total_bytes / 10 * 9,
                                 .is_certain = to->id() == "storage-lmdb" || to->id() == "encryption around storage-lmdb"}));
  if (!error.empty()) return error;
  to->set_data_directory(DirectorySwap::GetNewPath(destination));
  error = to->Start();
  if (error.empty()) error = Copy(from, to, total_bytes, &progress, out);
  if (error.empty() && out->Total().pairs == 0) error = from->data_directory() + ": the store is empty";
  to->Stop();
  if (error.empty()) error = to->Start();  // What is on the disk counts.
  if (error.empty()) error = Verify(to, *out, &progress);
  to->Stop();
  from->Stop();
  if (error.empty()) error = MessageOf(swap->Commit(plan));
  progress.Hide();
  if (error.empty() && !out->checkpoint_damage.empty()) {
    std::fprintf(stderr, "Note: the damaged index checkpoint was left out, and the member will rebuild it: %s\n",
                 out->checkpoint_damage.c_str());
  }
  return error;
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
  std::error_code code;
  if (fs::exists(destination, code)) destination = fs::canonical(destination, code);
  if (code) return to->data_directory() + ": " + code.message();
  std::string error = CheckPlaces(from->data_directory(), destination);
  if (error.empty()) error = BecomeOwnerOfStore(from->data_directory());
  DirectorySwap swap({{"storage", destination, ""}});
  if (error.empty()) error = MessageOf(swap.FinishCommitted());
  if (!error.empty()) return error;
  // No member has used the copy of an interrupted run, but the source may have changed since then.
  const bool is_repeated = swap.finished_command() == kRewriteCommand;
  if (!is_repeated && (!layout::ListPluginEntries(destination, &code).empty() || code)) {
    return destination + ": " + (code ? code.message() : "not empty") + ". Specify a directory that is empty or does not exist";
  }
  if (::access(destination.c_str(), W_OK) != 0) ::rmdir(destination.c_str());  // Root may have created it.
  DeleteOldWorkDirectory(destination + layout::kRewriteSuffix);
  return CopyAndInstall(from, to, destination, &swap, {.command = kRewriteCommand, .keeps_old_files = !is_repeated}, out);
}

std::string DefragmentStore(StoreEngine* from, StoreEngine* to, const std::string& plugin,
                            const std::string& data_directory) {
  const std::string store = from->data_directory();
  std::string error = CheckPlaces(store, store);
  if (error.empty()) error = BecomeOwnerOfStore(store);
  if (!error.empty()) return error;
  DeleteOldWorkDirectory(store + layout::kRewriteSuffix);
  std::error_code ignored;
  if (fs::equivalent(store, data_directory + "/storage", ignored))
    DeleteOldWorkDirectory(fs::path(data_directory) / layout::kDefragDirectory);
  DirectorySwap swap({{"storage", store, plugin}});
  StoreSum sum;
  return CopyAndInstall(from, to, store, &swap, {.command = "keywayctl defrag"}, &sum);
}

}  // namespace keyway::ctl
