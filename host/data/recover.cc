// SPDX-License-Identifier: Apache-2.0
#include "host/data/recover.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <optional>

#include "layout/work_directories.h"
#include "host/system/exit_codes.h"
#include "host/data/directory_files.h"
#include "host/data/export.h"
#include "host/offline/offline.h"

namespace keyway {
namespace {

void Say(const char* name, std::string value) {
  std::replace(value.begin(), value.end(), '\n', ' ');
  std::printf("%s=%s\n", name, value.c_str());
}

std::string ExplainLossRefusal(const core::RecoveryPlan& plan) {
  std::string reason = "most of this member's data would be lost";
  if (plan.loss.is_unrecognized) {
    reason = "none of the records in the store can be read: it is damaged, or not a Keyway store";
  } else if (plan.loss.is_uncounted) {
    reason = "the lost keys cannot be counted, and may be most of this member's data";
  }
  return reason +
         ". Nothing was changed. Use another member or a backup if you have one. To continue with the data "
         "that is left, add --accept-data-loss";
}

std::string ReadAnswer() {
  char answer[32] = {};
  return std::fgets(answer, sizeof answer, stdin) == nullptr ? "" : answer;
}

void Say(const core::RecoveryPlan& plan) {
  Say("name", plan.name);
  Say("old_cluster", HexId(plan.old_cluster_id));
  Say("old_member", HexId(plan.old_member_id));
  Say("old_history", HexId(plan.old_history_id));
  Say("cluster", HexId(plan.cluster_id));
  Say("member", HexId(plan.member_id));
  for (const std::string& url : plan.peer_urls) Say("peer_url", url);
  Say("revision", std::to_string(plan.revision));
  Say("next_revision", std::to_string(plan.next_revision));
  Say("term", std::to_string(plan.term));
  Say("index", std::to_string(plan.index));
  Say("unconfirmed_entries", std::to_string(plan.unconfirmed_entries));
  Say("keys", std::to_string(plan.keys));
  Say("leases", std::to_string(plan.leases));
  Say("revisions", std::to_string(plan.revisions));
  Say("keys_lost", std::to_string(plan.loss.keys));
  Say("revisions_lost", std::to_string(plan.loss.revisions));
  Say("log_entries_lost", std::to_string(plan.loss.log_entries));
  Say("is_damaged", plan.loss.is_damaged ? "1" : "0");
  if (plan.LosesMost()) Say("loss_refusal", ExplainLossRefusal(plan));
  for (const std::string& url : plan.other_urls) Say("other_url", url);
  for (const std::string& note : plan.notes) Say("note", note);
}

int ServeExports(const core::CoreConfig& config, const core::CoreDeps& deps) {
  Say("done", "");
  std::fflush(stdout);
  while (ReadAnswer() == "yes\n") {
    if (!SendExport(config, deps)) return kExitRuntime;
  }
  return kExitOk;
}

// The store's own directory, not a link to it.
std::filesystem::path StoreDirectory(const Recovery& recovery) {
  const std::vector<Options> options = recovery.plugins->PluginOptions();
  std::filesystem::path directory;
  for (size_t i = 0; i < options.size(); ++i) {
    if (recovery.config->plugins[i].kind == "storage") directory = options[i].Text("dir");
  }
  std::error_code code;
  const std::filesystem::path real = std::filesystem::canonical(directory, code);
  return code ? directory : real;
}

// Why no copy can be made beside the store and take its place, or "".
std::string WhyNoCopy(const std::filesystem::path& store) {
  struct statx status = {};
  const bool is_mounted = statx(AT_FDCWD, store.c_str(), 0, 0, &status) == 0 &&
                          (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
  if (!is_mounted && faccessat(AT_FDCWD, store.parent_path().c_str(), W_OK, AT_EACCESS) == 0) return "";
  return store.string() + " is damaged and must be replaced by a copy, but " +
         (is_mounted ? "it is a mount point" : "its owner cannot write to the parent directory") +
         ". Move its files into a new subdirectory, set [storage] dir to that, and run this command again "
         "with --config";
}

// A second, new store beside the member's own one, of the same engine.
class StoreCopy {
 public:
  explicit StoreCopy(const Recovery& recovery)
      : config_(*recovery.config), directory_(StoreDirectory(recovery)) {
    std::erase_if(config_.plugins, [](const PluginSection& section) { return section.kind != "storage"; });
    RawValue directory;
    directory.key = "dir";
    directory.path = {"dir"};
    directory.kind = RawValue::Kind::kString;
    directory.text = path();
    std::vector<RawValue>& values = config_.plugins[0].raw.values;
    std::erase_if(values, [](const RawValue& value) { return value.key == "dir"; });
    values.push_back(std::move(directory));
    plugins_.emplace(&config_, recovery.loader, recovery.services);
  }

  // One that has not taken the place is of no use, and may have filled the disk.
  ~StoreCopy() {
    plugins_.reset();
    std::error_code ignored;
    std::filesystem::remove_all(path(), ignored);
  }

  std::string Open(core::CoreDeps* deps) {
    std::error_code left_over;  // Of a recovery that was killed.
    std::filesystem::remove_all(path(), left_over);
    if (left_over) return path() + " cannot be removed: " + left_over.message();
    std::vector<ConfigError> errors;
    plugins_->Load(&errors);
    if (!errors.empty()) return FormatErrors(config_.file, errors);
    absl::Status status = plugins_->Create();
    if (status.ok()) status = plugins_->Start();
    deps->store_plugin = plugins_->store().plugin;
    deps->store = &plugins_->store().table;
    return std::string(status.message());
  }

  // Both stores are closed. `damaged`: where the old one is then.
  std::string TakeItsPlace(std::string* damaged) {
    plugins_->Stop();
    // First the name that the old one is to have: at no moment does it have that of a left-over, which is removed.
    *damaged = directory_ + layout::kRecoveredSuffix;
    for (int count = 2; access(damaged->c_str(), F_OK) == 0; ++count) {  // Of an earlier recovery.
      *damaged = directory_ + layout::kRecoveredSuffix + "." + std::to_string(count);
    }
    if (std::rename(path().c_str(), damaged->c_str()) != 0) {
      return path() + " cannot be renamed to " + *damaged + ": " + std::strerror(errno);
    }
    if (renameat2(AT_FDCWD, damaged->c_str(), AT_FDCWD, directory_.c_str(), RENAME_EXCHANGE) != 0) {
      return directory_ + " and " + *damaged + " cannot be exchanged: " + std::strerror(errno) +
             ". The first is the damaged store, and the second is the recovered one. Swap them with mv";
    }
    const std::string parent = directory_.substr(0, directory_.find_last_of('/') + 1);
    return SyncFileOrDirectory(parent.empty() ? "." : parent);
  }

 private:
  std::string path() const { return directory_ + layout::kRecoveringSuffix; }

  Config config_;
  std::string directory_;
  std::optional<PluginSet> plugins_;
};

}  // namespace

int RefuseRecovery(const std::string& reason) {
  Say("error", reason);
  std::fflush(stdout);
  return kExitRuntime;
}

int RecoverAlone(const Recovery& recovery) {
  std::string error;
  std::optional<StoreCopy> copy;
  {
    const auto kind = recovery.is_export ? core::RecoveryKind::kExport : core::RecoveryKind::kNewCluster;
    const auto planned = core::PlanRecovery(kind, recovery.core, recovery.deps, recovery.peer_urls, &error);
    if (!planned.has_value()) return RefuseRecovery(error);
    const core::RecoveryPlan& plan = planned->plan;
    if (!plan.outdated.empty() && !recovery.is_forced) {
      return RefuseRecovery(
          plan.outdated +
          ". Recover one of the others: they hold acknowledged writes that this member lacks. "
          "If no other member is left, add --force");
    }
    if (plan.needs_copy) error = WhyNoCopy(StoreDirectory(recovery));
    if (!error.empty()) return RefuseRecovery(error);
    Say(plan);
    Say("ready", "");
    std::fflush(stdout);
    if (const std::string answer = ReadAnswer(); answer != "yes, accept data loss\n") {
      if (answer != "yes\n") return RefuseRecovery("not confirmed: nothing was changed");
      if (plan.LosesMost()) return RefuseRecovery(ExplainLossRefusal(plan));
    }
    core::CoreDeps to = recovery.deps;
    if (plan.needs_copy) error = copy.emplace(recovery).Open(&to);
    if (!error.empty() || !planned->commit(to, &error)) return RefuseRecovery(error);
    if (recovery.is_export) return ServeExports(recovery.core, to);
  }
  recovery.plugins->Stop();
  if (copy.has_value()) {
    std::string damaged;
    error = copy->TakeItsPlace(&damaged);
    if (!error.empty()) return RefuseRecovery(error);
    Say("damaged_store", damaged);
  }
  Say("done", "");
  return std::fflush(stdout) == 0 ? kExitOk : kExitRuntime;
}

}  // namespace keyway
