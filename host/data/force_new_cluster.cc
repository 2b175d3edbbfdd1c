// SPDX-License-Identifier: Apache-2.0
#include "host/data/force_new_cluster.h"

#include <vector>

#include "host/offline/offline.h"

namespace keyway {

absl::Status ForceNewCluster(const Config& config, const core::CoreConfig& core, const PluginSource& source) {
  DataPlugins plugins(config, {}, source);
  if (const absl::Status status = plugins.Start(); !status.ok())
    return {status.code(), "force_new_cluster failed: " + std::string(status.message())};
  const core::CoreDeps deps = plugins.deps();
  if (!core::IsForcePending(deps)) {
    Log(deps.logger, KW_LOG_WARN, "force_new_cluster_ignored",
        {{"reason",
          "the option was set at the previous start too, or the data directory is new or just restored"},
         {"hint", "remove force_new_cluster; it acts again only after one start without it"}});
    return absl::OkStatus();
  }
  std::string error;
  const auto planned = core::PlanRecovery(core::RecoveryKind::kForced, core, deps, {}, &error);
  if (!planned.has_value() || !planned->commit(deps, &error))
    return absl::FailedPreconditionError("force_new_cluster failed: " + error);
  const core::RecoveryPlan& plan = planned->plan;
  Log(deps.logger, KW_LOG_WARN, "new_cluster_forced",
      {{"cluster", HexId(plan.cluster_id)},
       {"member", HexId(plan.member_id)},
       {"revision", plan.revision},
       {"keys", plan.keys},
       {"hint",
        "all other members are removed: move their data aside, because it may have later writes, and remove "
        "force_new_cluster"}});
  return absl::OkStatus();
}

}  // namespace keyway
