// SPDX-License-Identifier: Apache-2.0
#include "host/data/restore.h"

#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "absl/strings/str_join.h"
#include "kernel/base/coding.h"
#include "host/common/generated_cluster.h"
#include "host/common/generated_config.h"
#include "host/common/restore_request.h"
#include "host/system/exit_codes.h"
#include "host/data/data_plugins.h"
#include "host/data/recover.h"
#include "host/data/staged_plugins.h"
#include "host/data/unused_data.h"
#include "host/offline/offline.h"

namespace keyway {
namespace {

constexpr uint32_t kItemBytesMax = 1u << 30;

// The next item. False at the end of stdin, wherever that is.
bool ReadItem(std::string* item) {
  char head[4];
  if (::fread_unlocked(head, 1, sizeof head, stdin) != sizeof head) return false;
  const uint32_t bytes = Reader({head, sizeof head}).Fixed32();
  if (bytes > kItemBytesMax) return false;
  item->resize(bytes);
  return ::fread_unlocked(item->data(), 1, bytes, stdin) == bytes;
}

uint64_t ReadNumberVariable(const char* name) {
  const char* const text = std::getenv(name);
  return text == nullptr ? 0 : std::strtoull(text, nullptr, 10);
}

// Returns an error text if the restore must not replace what the directories hold.
std::string CheckMayReplace(const std::vector<PluginDirectory>& directories, UnusedData::Contents contents) {
  using Contents = UnusedData::Contents;
  if (ReadNumberVariable(restore_request::kReplaceVariable) != 0) {
    return directories.size() == 2
               ? ""
               : "the [storage] or [log] plugin has no option `dir`, so its data cannot be set aside";
  }
  if (contents != Contents::kStore && contents != Contents::kLog) return "";
  const bool is_store = contents == Contents::kStore;
  return std::ranges::find(directories, is_store ? "storage" : "log", &PluginDirectory::kind)->path +
         (is_store ? " is not empty" : " already holds data") +
         ". Restore into an empty or new directory. Without --prefix, you can also set the data aside with "
         "`keywayctl snapshot restore --replace`";
}

// Returns an error text if clients have seen revisions beyond the bump. keywayctl explains it.
std::string CheckBumpSuffices(int64_t used_revision) {
  const uint64_t bumped = ReadNumberVariable(restore_request::kBumpedRevisionVariable);
  if (bumped == 0 || static_cast<uint64_t>(used_revision) <= bumped) return "";
  std::printf("used_revision=%s\n", std::to_string(used_revision).c_str());
  return "the bump is too small";
}

// Lets keywayctl judge the size of the new store. Returns an error text.
std::string AwaitConfirmation(uint64_t store_bytes, bool* is_interrupted) {
  if (ReadNumberVariable(restore_request::kConfirmVariable) == 0) return "";
  std::printf("store_bytes=%s\nstaged=\n", std::to_string(store_bytes).c_str());
  std::fflush(stdout);
  std::string item;
  *is_interrupted = !ReadItem(&item);
  return !*is_interrupted && item.starts_with(restore_request::kInstallItem) ? "" : "the restore was canceled";
}

// Writes and closes the new store and log. Returns an error text.
std::string WriteNewFiles(const Restoration& restoration, const std::vector<PluginDirectory>& directories,
                          core::RestoredStore* restored, bool* is_interrupted) {
  static char input_buffer[256 << 10];  // With the default size, there would be a system call for every 4 KiB.
  std::setvbuf(stdin, input_buffer, _IOFBF, sizeof input_buffer);
  StagedPlugins staged(*restoration.config, directories, restoration.loader, restoration.services);
  std::string error = staged.Start();
  if (!error.empty()) return error;
  const auto read_next = [is_interrupted](std::string* item) {
    *is_interrupted = !ReadItem(item);
    return !*is_interrupted && !item->starts_with(restore_request::kCancelItem);
  };
  const core::CoreDeps deps = CoreDepsOf(staged.plugins(), *restoration.services);
  if (core::Restore(restoration.core, deps, read_next, restored, &error)) return "";
  return error.empty() ? "the store or the log failed without a reason" : error;
}

int ReportRestored(const core::CoreConfig& config, const Membership& members, const DirectorySwap& swap) {
  std::printf("cluster=%s\n", HexId(members.cluster_id()).c_str());
  for (const auto& member : config.initial_members) {
    const Member* const restored = members.FindByName(member.name);
    if (restored == nullptr || restored->is_learner) continue;
    std::printf("voter=%s=%s\n", member.name.c_str(), absl::StrJoin(restored->peer_urls, ",").c_str());
  }
  for (const std::string& path : swap.ListKeptPaths()) std::printf("kept=%s\n", path.c_str());
  std::puts("done=");
  return std::fflush(stdout) == 0 ? kExitOk : kExitRuntime;
}

}  // namespace

int RestoreBackup(const Restoration& restoration) {
  using Contents = UnusedData::Contents;
  const Config& config = *restoration.config;
  const std::vector<PluginDirectory> directories = ListPluginDirectories(config, restoration.options);
  UnusedData unused(config, restoration.options);
  DirectorySwap swap(directories, config.data_dir);
  Contents contents = Contents::kStore;
  std::string error = unused.InspectBeforeRestore(&contents);
  if (error.empty()) error = CheckMayReplace(directories, contents);
  if (error.empty()) error = CheckBumpSuffices(restoration.used_revision);
  if (error.empty()) error = std::string(swap.LockOldFiles().message());
  if (!error.empty()) return RefuseRecovery(error);

  const SpaceNeed need = EstimateSpaceNeed(config, ReadNumberVariable(restore_request::kBytesVariable));
  const bool has_data = contents == Contents::kStore || contents == Contents::kLog;
  // A saved token would override the configured one, which the restored members must share.
  const SwapPlan plan = {.command = "keywayctl snapshot restore",
                         .keeps_old_files = contents != Contents::kUnused,
                         .takes_all_files = has_data,
                         .sets_token_aside = has_data && !KeepsSavedToken(config.file)};
  core::RestoredStore restored;
  bool is_interrupted = false;
  error = unused.MarkRestore();
  if (error.empty()) error = std::string(swap.Begin(need).message());
  if (error.empty()) error = WriteNewFiles(restoration, directories, &restored, &is_interrupted);
  if (error.empty()) error = AwaitConfirmation(restored.bytes, &is_interrupted);
  if (error.empty()) error = unused.MarkRestoredFiles();
  // If member/ was deleted before the restore, keyway-etcd must not set the restored data aside.
  if (error.empty()) ::unlink((config.data_dir + kExpectedStampsFile).c_str());
  if (error.empty()) error = std::string(swap.Commit(plan).message());
  if (!error.empty() && !swap.is_committed()) {
    swap.Abort();
    // An interruption shows the operator no error, so the mark must keep the member from starting empty.
    if (!is_interrupted) unused.CancelRestore();
    return RefuseRecovery(has_data ? error + ". The earlier data is unchanged" : error);
  }
  if (error.empty()) restoration.on_installed();
  if (error.empty()) error = unused.EndRestore();
  return error.empty() ? ReportRestored(restoration.core, restored.members, swap) : RefuseRecovery(error);
}

}  // namespace keyway
