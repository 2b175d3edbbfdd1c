// SPDX-License-Identifier: Apache-2.0
#include "host/data/recover.h"

#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <format>
#include <optional>

#include "host/common/file_status.h"
#include "layout/work_directories.h"
#include "status/propagate.h"

namespace keyway {
namespace {

class Recovery {
 public:
  Recovery(const OfflineWork& work, const std::vector<PluginDirectory>& places)
      : work_(work), stores_(ListStores(places)), swap_(stores_) {
    own_.emplace(work.config, places, work.plugins);
  }

  // Sends the plan, and carries it out once it is confirmed.
  absl::StatusOr<core::RecoveryPlan> Run(core::RecoveryKind kind, const protocol::Recover& request) {
    KW_RETURN_IF_ERROR(own_->Start());
    work_.directory->ConfirmCreation();  // The operator may bring back missing files while the question is open.
    std::string error;
    const auto planned = core::PlanRecovery(kind, work_.core, own_->deps(), request.peer_urls, &error);
    if (!planned.has_value()) return absl::FailedPreconditionError(error);
    const core::RecoveryPlan& plan = planned->plan;
    if (!plan.outdated.empty() && !request.is_forced) {
      return absl::FailedPreconditionError(
          plan.outdated +
          ". Recover one of the others: they hold acknowledged writes that this member lacks. "
          "If no other member is left, add --force");
    }
    work_.channel->Send(plan);
    KW_ASSIGN_OR_RETURN(const auto answer, work_.channel->Receive<protocol::Proceed>());
    if (plan.LosesMost() && !answer.accepts_loss) return absl::FailedPreconditionError(plan.ExplainLoss());
    if (kind == core::RecoveryKind::kNewCluster && !work_.directory->IsIntact())
      return absl::FailedPreconditionError("a directory of this member was replaced or mounted meanwhile. Nothing was changed");
    if (plan.needs_copy) KW_RETURN_IF_ERROR(OpenCopy(planned->measure_copy()));
    if (!planned->commit(result(), &error)) return absl::InternalError(error);
    return plan;
  }

  [[nodiscard]] core::CoreDeps result() const {
    core::CoreDeps deps = own_->deps();
    if (copy_.has_value()) std::tie(deps.store_plugin, deps.store) = std::pair(copy_->deps().store_plugin, copy_->deps().store);
    return deps;
  }

  // Closes the plugins. If a copy replaces the store, it returns the new path of the damaged one.
  absl::StatusOr<std::string> Install() {
    own_.reset();
    if (!copy_.has_value()) return "";
    copy_.reset();
    KW_RETURN_IF_ERROR(swap_.Commit({.command = "keywayctl member recover",
                                     .keeps_old_files = true,
                                     .takes_all_files = HasCustomStoreWrapper(work_.config)}));
    if (swap_.ListKeptPaths().empty()) return "";
    const std::string kept = swap_.ListKeptPaths().front(), prefix = ResolveStore() + layout::kRecoveredSuffix;
    std::string damaged = prefix;
    for (int count = 2; ::access(damaged.c_str(), F_OK) == 0; ++count) damaged = std::format("{}.{}", prefix, count);
    return std::rename(kept.c_str(), damaged.c_str()) == 0 ? damaged : kept;
  }

 private:
  static std::vector<PluginDirectory> ListStores(std::vector<PluginDirectory> places) {
    std::erase_if(places, [](const PluginDirectory& place) { return place.kind != "storage"; });
    return places;
  }

  absl::Status OpenCopy(uint64_t record_bytes) {
    if (stores_.empty())
      return absl::FailedPreconditionError("the store is damaged, and its plugin has no option `dir` for a copy");
    // An interrupted recovery of a release up to 0.7 has left this copy.
    DeleteEntry(ResolveStore() + layout::kRecoveringSuffix).IgnoreError();
    Config config = work_.config;
    std::erase_if(config.plugins, [](const PluginSection& section) { return section.kind != "storage"; });
    KW_RETURN_IF_ERROR(swap_.Begin(EstimateSpaceNeed(config, record_bytes)));
    return copy_.emplace(config, ListNewPlaces(stores_), work_.plugins).Start();
  }

  // Returns the store's own directory, and not a link to it.
  [[nodiscard]] std::string ResolveStore() const {
    std::error_code code;
    const std::filesystem::path real = std::filesystem::canonical(stores_.front().path, code);
    return code ? stores_.front().path : real.string();
  }

  const OfflineWork& work_;
  const std::vector<PluginDirectory> stores_;
  DirectorySwap swap_;
  std::optional<DataPlugins> own_, copy_;  // They are closed before `swap_` deletes an unused copy.
};

}  // namespace

absl::Status RecoverMember(const OfflineWork& work, const protocol::Recover& request) {
  KW_RETURN_IF_ERROR(ConfirmOpenedData(work));
  KW_RETURN_IF_ERROR(work.directory->BeginPlugins());
  Recovery recovery(work, work.directory->paths().directories);
  KW_RETURN_IF_ERROR(recovery.Run(core::RecoveryKind::kNewCluster, request).status());
  KW_ASSIGN_OR_RETURN(const std::string damaged, recovery.Install());
  work.channel->Send(protocol::Recovered{damaged});
  return absl::OkStatus();
}

absl::Status RecoverCopy(const OfflineWork& work, const std::vector<PluginDirectory>& places,
                         const std::function<absl::Status(const core::CoreDeps&, const core::RecoveryPlan&)>& read) {
  Recovery recovery(work, places);
  KW_ASSIGN_OR_RETURN(const auto plan, recovery.Run(core::RecoveryKind::kExport, {.is_forced = true}));
  return read(recovery.result(), plan);
}

}  // namespace keyway
