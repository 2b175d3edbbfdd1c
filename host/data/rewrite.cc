// SPDX-License-Identifier: Apache-2.0
#include "host/data/rewrite.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cstring>
#include <format>

#include "host/common/file_status.h"
#include "host/config/stacks.h"
#include "host/data/data_owner.h"
#include "host/data/derived_config.h"
#include "host/data/engine_config.h"
#include "host/data/store_size.h"
#include "keyway/crc32c.h"
#include "keyway/formats.h"
#include "keyway/key_source.hpp"
#include "keyway/owner.hpp"
#include "keyway/slice.hpp"
#include "layout/disk_files.h"
#include "layout/work_directories.h"
#include "status/propagate.h"

namespace keyway {
namespace {

namespace fs = std::filesystem;
using protocol::TableSum;

constexpr size_t kBatchBytes =
    16 << 20;  // As in a restore. RocksDB writes a batch of this size directly as a table.
constexpr size_t kBatchOps = 1 << 18;
constexpr uint32_t kMetaTable = 0, kCheckpointTable = 6;  // See kernel/state/store_format.h.
constexpr char kRewriteCommand[] = "keywayctl store rewrite";

absl::Status MakeEngineStatus(int32_t code, const kw_error& error) {
  if (code == KW_OK) return absl::OkStatus();
  return absl::InternalError(error.text[0] != '\0' ? error.text
                                                   : std::format("the engine failed with code {}", code));
}

// Calls `visit` with each pair of a table, in order, until it returns an error.
template <typename Visit>
absl::Status ScanTable(const core::CoreDeps& deps, uint32_t table, const Visit& visit) {
  const kw_kv_store& store = *deps.store;
  kw_error error = {.size = sizeof error};
  kw_kv_view* view = nullptr;
  KW_RETURN_IF_ERROR(MakeEngineStatus(store.view_open(deps.store_plugin, &view, &error), error));
  kw_kv_cursor* cursor = nullptr;
  absl::Status status =
      MakeEngineStatus(store.cursor_open(deps.store_plugin, view, table, {}, {}, 0, &cursor, &error), error);
  const bool has_cursor = status.ok();
  kw_kv_pair pairs[64];
  for (size_t count = 1; status.ok() && count != 0;) {
    status = MakeEngineStatus(
        store.cursor_next(deps.store_plugin, cursor, pairs, std::size(pairs), &count, &error), error);
    for (size_t i = 0; status.ok() && i < count; ++i)
      status = visit(View(pairs[i].key), View(pairs[i].value));
  }
  if (has_cursor) store.cursor_close(deps.store_plugin, cursor);
  store.view_close(deps.store_plugin, view);
  return status;
}

void AddToSum(std::string_view key, std::string_view value, TableSum* sum) {
  const uint64_t lengths[2] = {key.size(), value.size()};
  sum->crc = kw_crc32c(sum->crc, lengths, sizeof lengths);
  sum->crc = kw_crc32c(kw_crc32c(sum->crc, key.data(), key.size()), value.data(), value.size());
  sum->pairs += 1;
  sum->bytes += key.size() + value.size();
}

// A newer format may keep data where a copy of the known tables would miss it. The item "format" is a u32 and its CRC-32C.
absl::Status CheckKnownFormat(const core::CoreDeps& store, const std::string& directory) {
  return ScanTable(store, kMetaTable, [&](std::string_view key, std::string_view value) {
    uint32_t mark[2];
    if (key != "format" || value.size() != sizeof mark) return absl::OkStatus();
    std::memcpy(mark, value.data(), sizeof mark);
    if (mark[0] <= kStoreFormat || kw_crc32c(0, mark, sizeof mark[0]) != mark[1]) return absl::OkStatus();
    return absl::FailedPreconditionError(std::format(
        "{}: the store has format {}, and this version of Keyway reads formats 1 to {}. Nothing was changed. "
        "Use the newer version that wrote it",
        directory, mark[0], kStoreFormat));
  });
}

// A member rebuilds the index checkpoint from its records, so a damaged one can be left out.
absl::Status CheckIndexCheckpoint(const core::CoreDeps& store) {
  std::string previous;
  return ScanTable(store, kCheckpointTable, [&](std::string_view key, std::string_view /*value*/) {
    if (key.size() > store.store->key_bytes_max || key <= previous)
      return absl::DataLossError("a key is damaged");
    previous = key;
    return absl::OkStatus();
  });
}

absl::Status CopyTables(const core::CoreDeps& from, const core::CoreDeps& to, protocol::Progress progress,
                        protocol::Channel* channel, protocol::Copied* result) {
  std::string bytes;
  std::vector<kw_kv_op> ops;  // They point into `bytes` once the batch is complete.
  const auto write_batch = [&] {
    const auto* at = reinterpret_cast<const uint8_t*>(bytes.data());
    for (kw_kv_op& op : ops) {
      op.key.ptr = at;
      op.value.ptr = at + op.key.len;
      at += op.key.len + op.value.len;
    }
    kw_error error = {.size = sizeof error};
    KW_RETURN_IF_ERROR(
        MakeEngineStatus(to.store->write(to.store_plugin, ops.data(), ops.size(), &error), error));
    progress.done += bytes.size();
    channel->Report(progress);
    ops.clear();
    bytes.clear();
    // One fsync at the end would stall the other users of the disk.
    return MakeEngineStatus(to.store->sync(to.store_plugin, &error), error);
  };
  channel->Report(progress);
  result->tables.resize(KW_KV_TABLE_COUNT);
  for (uint32_t table = 0; table < KW_KV_TABLE_COUNT; ++table) {
    if (table == kCheckpointTable && !result->checkpoint_damage.empty()) continue;
    KW_RETURN_IF_ERROR(ScanTable(from, table, [&](std::string_view key, std::string_view value) {
      if (key.size() > to.store->key_bytes_max || value.size() > to.store->value_bytes_max) {
        return absl::OutOfRangeError(
            std::format("table {} holds a key of {} bytes with a value of {}; {} accepts at most {} and {}",
                        table, key.size(), value.size(), result->to.plugins, to.store->key_bytes_max,
                        to.store->value_bytes_max));
      }
      AddToSum(key, value, &result->tables[table]);
      ops.push_back({KW_KV_PUT, table, {nullptr, key.size()}, {nullptr, value.size()}});
      bytes.append(key).append(value);
      return bytes.size() >= kBatchBytes || ops.size() >= kBatchOps ? write_batch() : absl::OkStatus();
    }));
  }
  if (!ops.empty()) return write_batch();
  return progress.done != 0 ? absl::OkStatus()
                            : absl::FailedPreconditionError(result->from.directory + ": the store is empty");
}

absl::Status VerifyTables(const core::CoreDeps& store, const std::vector<TableSum>& expected,
                          protocol::Channel* channel) {
  protocol::Progress progress = {.phase = "verifying"};
  for (const TableSum& sum : expected) progress.total += sum.bytes;
  for (uint32_t table = 0; table < KW_KV_TABLE_COUNT; ++table) {
    const uint64_t earlier_bytes = progress.done;
    TableSum found;
    KW_RETURN_IF_ERROR(ScanTable(store, table, [&](std::string_view key, std::string_view value) {
      AddToSum(key, value, &found);
      if (earlier_bytes + found.bytes - progress.done < kBatchBytes) return absl::OkStatus();
      progress.done = earlier_bytes + found.bytes;
      channel->Report(progress);
      return absl::OkStatus();
    }));
    progress.done = earlier_bytes + found.bytes;
    channel->Report(progress);
    if (found == expected[table]) continue;
    return absl::DataLossError(
        std::format("the copy differs in table {}: {} of {} pairs, {} of {} bytes, CRC-32C {}, not {}", table,
                    found.pairs, expected[table].pairs, found.bytes, expected[table].bytes, found.crc,
                    expected[table].crc));
  }
  return absl::OkStatus();
}

// Leaves out the data that commands have set aside.
uint64_t MeasureStoreFiles(const fs::path& store) {
  uint64_t kept_bytes = 0;
  for (const fs::path& kept : layout::ListEntries(store, entry_names::kSetAsidePrefix))
    kept_bytes += layout::MeasureDirectoryBytes(kept);
  return std::max(layout::MeasureDirectoryBytes(store), kept_bytes) - kept_bytes;
}

// Copies the store of `work.config` into `place`, with the engine of `to`.
absl::Status CopyAndInstall(const OfflineWork& work, const Config& to, const PluginDirectory& place,
                            const SwapPlan& plan) {
  const std::string source = StackDirectory(work.config, work.config.plugins[0]);
  protocol::Copied result = {
      work.config.data_dir, {"", source, MeasureStoreFiles(source)}, {"", StackDirectory(to, to.plugins[0])}};
  DirectorySwap swap({place});
  work.channel->Report({.phase = "opening"});
  {
    DataPlugins from(work.config, {}, work.plugins);
    KW_RETURN_IF_ERROR(from.Start());
    KW_RETURN_IF_ERROR(CheckKnownFormat(from.deps(), source));
    result.checkpoint_damage = std::string(CheckIndexCheckpoint(from.deps()).message());
    const uint64_t total_bytes = EstimateStoreBytes(*from.deps().store, from.deps().store_plugin);
    KW_RETURN_IF_ERROR(
        swap.Begin(EstimateSpaceNeed(to, total_bytes / 10 * 9)));  // The estimate may be too high.
    DataPlugins copy(to, ListNewPlaces({place}), work.plugins);
    KW_RETURN_IF_ERROR(copy.Start());
    result.from.plugins = DescribeEngine(work.config, work.plugins.loader);
    result.to.plugins = DescribeEngine(to, work.plugins.loader);
    KW_RETURN_IF_ERROR(
        CopyTables(from.deps(), copy.deps(), {"copying", 0, total_bytes}, work.channel, &result));
  }
  {
    DataPlugins copy(to, ListNewPlaces({place}), work.plugins);  // What is on the disk counts.
    KW_RETURN_IF_ERROR(copy.Start());
    KW_RETURN_IF_ERROR(VerifyTables(copy.deps(), result.tables, work.channel));
  }
  const absl::Status status = swap.Commit(plan);
  if (swap.is_committed()) work.directory->ConfirmCreation();
  result.to.disk_bytes = MeasureStoreFiles(place.path);
  if (status.ok()) work.channel->Send(result);
  return status;
}

// Deletes the work directory of an interrupted command of a release up to 0.7, if this user has created it.
void DeleteOldWorkDirectory(const fs::path& path) {
  struct stat status = {};
  if (::lstat(path.c_str(), &status) != 0 || !S_ISDIR(status.st_mode) || status.st_uid != ::geteuid()) return;
  if (CheckPluginIsClosed(path).ok()) DeleteEntry(path).IgnoreError();
}

absl::Status CheckPlaces(const std::string& from, const std::string& to) {
  const auto refuse = [](const std::string& reason) { return absl::FailedPreconditionError(reason); };
  std::error_code code;
  if (!fs::is_directory(from, code)) return refuse(from + ": no such directory");
  if (layout::ListPluginEntries(from, &code).empty() && !code)
    return refuse(from + ": an empty directory, not a store");
  if (fs::is_symlink(to, code))
    return refuse(to + ": a link whose target does not exist");  // Others are resolved.
  if (fs::exists(to, code) && !fs::is_directory(to, code)) return refuse(to + ": not a directory");
  const fs::path parent = fs::absolute(to, code).parent_path();
  return fs::is_directory(parent, code) ? absl::OkStatus() : refuse(parent.string() + ": no such directory");
}

absl::Status RewriteInto(std::string destination, const Config& to, OfflineWork work) {
  const std::string source = StackDirectory(work.config, work.config.plugins[0]);
  while (destination.size() > 1 && destination.back() == '/') destination.pop_back();
  std::error_code code;
  if (fs::exists(destination, code)) destination = fs::canonical(destination, code);
  KW_RETURN_IF_ERROR(MakeFileStatus(code.value(), "resolve", StackDirectory(to, to.plugins[0])));
  const absl::Status not_empty = absl::FailedPreconditionError(
      destination + ": not empty. Specify a directory that is empty or does not exist");
  if (fs::equivalent(source, destination, code)) return not_empty;
  MemberDirectory from({.directories = {{"storage", source, ""}}}),
      into({.directories = {{"storage", destination, ""}}});
  KW_RETURN_IF_ERROR(from.Open(MemberDirectory::Access::kRead));
  KW_RETURN_IF_ERROR(CheckPlaces(source, destination));
  if (::access(destination.c_str(), W_OK) != 0) ::rmdir(destination.c_str());  // Root may have created it.
  KW_RETURN_IF_ERROR(into.Open(MemberDirectory::Access::kCreate));
  // No member has used the copy of an interrupted run, but the source may have changed since then.
  const bool is_repeated = into.finished_command() == kRewriteCommand;
  if (!is_repeated && into.state() != MemberState::kNoFiles) return not_empty;
  DeleteOldWorkDirectory(destination + layout::kRewriteSuffix);
  work.directory = &into;
  absl::Status status = CopyAndInstall(work, to, into.paths().directories[0],
                                       {.command = kRewriteCommand, .keeps_old_files = !is_repeated});
  into.UndoCreation();
  return status;
}

// The copy replaces the store's whole directory, which must therefore hold all of the store and nothing else.
absl::Status CheckHoldsOnlyStore(const OfflineWork& work, const std::string& store) {
  const MemberPaths& paths = work.directory->paths();
  for (const std::string& other :
       {paths.member_dir, paths.directories.size() == 2 ? paths.directories[1].path : ""}) {
    if (other.empty() || !IsInsideDirectory(other, store)) continue;
    return absl::FailedPreconditionError(std::format(
        "{} also holds {}, so it cannot be replaced. Use `keywayctl store rewrite`", store, other));
  }
  std::vector<PluginSection> stack = work.config.plugins[0].wrappers;
  stack.push_back(work.config.plugins[0]);
  for (const PluginSection& section : stack) {
    for (const RawValue& value : section.raw.values) {
      for (const std::string& path : value.elements.empty() ? std::vector{value.text} : value.elements) {
        if (std::error_code ignored;
            value.key == "dir" || !path.starts_with('/') || !fs::is_directory(path, ignored))
          continue;
        return absl::FailedPreconditionError(
            std::format("the copy would share the directory of the option {}={} with the store. Use "
                        "`keywayctl store rewrite`",
                        value.key, path));
      }
    }
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status RewriteStore(const protocol::Rewrite& request, const PluginSource& source,
                          protocol::Channel* channel, const std::function<void()>& on_user_chosen) {
  KW_ASSIGN_OR_RETURN(Config from, ConfigureEngine(request.from, source.loader));
  KW_ASSIGN_OR_RETURN(Config to, ConfigureEngine(request.to, source.loader));
  const std::string store = StackDirectory(from, from.plugins[0]);
  const bool has_keys = source.services->keys->key_count != 0;
  if (!has_keys && IsEncryptedDirectory(store)) return ExplainMissingKeyFile(store);
  for (Config* const config : {&from, &to}) SetEncryption(has_keys, config);
  // A store on a volume of root belongs to the owner of its files.
  if (const DataOwner owner = FindDataOwner(store, {store});
      !owner.path.empty() || ::access(store.c_str(), F_OK) == 0)
    KW_RETURN_IF_ERROR(BecomeOwnerOfPath(owner.path.empty() ? store : owner.path));
  on_user_chosen();
  channel->Send(protocol::Opened{});
  KW_RETURN_IF_ERROR(channel->Receive<protocol::Proceed>().status());
  return RewriteInto(StackDirectory(to, to.plugins[0]), to,
                     {.config = from, .plugins = source, .channel = channel});
}

absl::Status DefragmentStore(OfflineWork work) {
  const MemberPaths& paths = work.directory->paths();
  std::erase_if(work.config.plugins, [](const PluginSection& section) { return section.kind != "storage"; });
  if (paths.directories.empty() || paths.directories[0].kind != "storage")
    return absl::FailedPreconditionError(work.config.plugins[0].plugin +
                                         " has no option `dir`, so it has no files to defragment");
  PluginDirectory store = paths.directories[0];
  KW_RETURN_IF_ERROR(ConfirmOpenedData(work));
  KW_RETURN_IF_ERROR(CheckHoldsOnlyStore(work, store.path));
  std::error_code code;
  const std::string resolved = fs::canonical(store.path, code);
  KW_RETURN_IF_ERROR(MakeFileStatus(code.value(), "resolve", store.path));
  KW_RETURN_IF_ERROR(CheckPlaces(resolved, resolved));
  SetEncryption(IsEncryptedDirectory(resolved),
                &work.config);  // The next start converts the store if it must.
  DeleteOldWorkDirectory(resolved + layout::kRewriteSuffix);
  if (fs::equivalent(resolved, paths.member_dir + "/storage", code))
    DeleteOldWorkDirectory(fs::path(paths.data_dir) / layout::kDefragDirectory);
  // The files of a wrapper are unknown, so all files count as the store's.
  if (HasCustomStoreWrapper(work.config)) store.plugin.clear();
  return CopyAndInstall(work, work.config, store, {.command = "keywayctl defrag"});
}

}  // namespace keyway
