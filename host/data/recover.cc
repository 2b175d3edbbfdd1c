// SPDX-License-Identifier: Apache-2.0
#include "host/data/recover.h"

#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <optional>

#include "layout/work_directories.h"
#include "host/system/exit_codes.h"
#include "host/data/directory_files.h"
#include "host/data/export.h"
#include "host/data/staged_plugins.h"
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
  Say("users_roles_and_rules", std::to_string(plan.users_roles_and_rules));  // tools/ctl/setup/install.sh reads it.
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

// A second, new store beside the member's own one, of the same engine.
class StoreCopy {
 public:
  explicit StoreCopy(const Recovery& recovery)
      : recovery_(recovery), directories_(ListStoreDirectories(recovery)), swap_(directories_) {}

  std::string Open(uint64_t record_bytes, core::CoreDeps* deps) {
    if (directories_.empty()) return "the store is damaged, and its plugin has no option `dir` for a copy";
    std::error_code ignored;  // An interrupted recovery of a release up to 0.7 has left this copy.
    std::filesystem::remove_all(ResolveStore() + layout::kRecoveringSuffix, ignored);
    Config config = *recovery_.config;
    std::erase_if(config.plugins, [](const PluginSection& section) { return section.kind != "storage"; });
    const absl::Status status = swap_.Begin(EstimateSpaceNeed(config, record_bytes));
    if (!status.ok()) return std::string(status.message());
    const std::string error = staged_.emplace(config, directories_, recovery_.loader, recovery_.services).Start();
    deps->store_plugin = staged_->plugins().store().plugin;
    deps->store = &staged_->plugins().store().table;
    return error;
  }

  // The member's store must be closed. `damaged` receives its new path.
  std::string Install(std::string* damaged) {
    staged_.reset();
    const absl::Status status = swap_.Commit({.command = "keywayctl member recover",
                                              .keeps_old_files = true,
                                              .takes_all_files = HasCustomStoreWrapper(*recovery_.config)});
    if (!status.ok() || swap_.ListKeptPaths().empty()) return std::string(status.message());
    const std::string kept = swap_.ListKeptPaths().front(), prefix = ResolveStore() + layout::kRecoveredSuffix;
    *damaged = prefix;
    for (int count = 2; access(damaged->c_str(), F_OK) == 0; ++count) *damaged = prefix + "." + std::to_string(count);
    if (std::rename(kept.c_str(), damaged->c_str()) != 0) *damaged = kept;
    return "";
  }

 private:
  static std::vector<PluginDirectory> ListStoreDirectories(const Recovery& recovery) {
    auto directories = ListPluginDirectories(*recovery.config, recovery.plugins->PluginOptions());
    std::erase_if(directories, [](const PluginDirectory& directory) { return directory.kind != "storage"; });
    return directories;
  }

  // Returns the store's own directory, and not a link to it.
  std::string ResolveStore() const {
    std::error_code code;
    const std::filesystem::path real = std::filesystem::canonical(directories_.front().path, code);
    return code ? directories_.front().path : real.string();
  }

  const Recovery& recovery_;
  const std::vector<PluginDirectory> directories_;
  DirectorySwap swap_;
  std::optional<StagedPlugins> staged_;  // It is closed before `swap_` deletes an unused copy.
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
    Say(plan);
    Say("ready", "");
    std::fflush(stdout);
    if (const std::string answer = ReadAnswer(); answer != "yes, accept data loss\n") {
      if (answer != "yes\n") return RefuseRecovery("not confirmed: nothing was changed");
      if (plan.LosesMost()) return RefuseRecovery(ExplainLossRefusal(plan));
    }
    core::CoreDeps to = recovery.deps;
    if (plan.needs_copy) error = copy.emplace(recovery).Open(planned->measure_copy(), &to);
    if (!error.empty() || !planned->commit(to, &error)) return RefuseRecovery(error);
    if (recovery.is_export) return ServeExports(recovery.core, to);
  }
  recovery.plugins->Stop();
  if (copy.has_value()) {
    std::string damaged;
    error = copy->Install(&damaged);
    if (!error.empty()) return RefuseRecovery(error);
    Say("damaged_store", damaged);
  }
  Say("done", "");
  return std::fflush(stdout) == 0 ? kExitOk : kExitRuntime;
}

}  // namespace keyway
