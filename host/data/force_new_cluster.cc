// SPDX-License-Identifier: Apache-2.0
#include "host/data/force_new_cluster.h"

#include <vector>

#include "host/data/data_plugins.h"
#include "host/offline/offline.h"

namespace keyway {

std::string ForceNewCluster(Config config, const core::CoreConfig& core, PluginLoader* loader,
                            const NodeServices& node_services) {
  KeepOnlyDataPlugins(&config);
  MetricsRegistry metrics;  // The node's own metrics must not count the replayed entries.
  NodeServices services;
  services.clock = node_services.clock;
  services.logger = node_services.logger;
  services.SetLogLevel(kw_log_level(&node_services.log));
  services.metrics = &metrics;
  services.kernel = node_services.kernel;
  services.keys = node_services.keys;
  PluginSet plugins(&config, loader, &services);
  std::vector<ConfigError> errors;
  plugins.Load(&errors);
  if (!errors.empty()) return FormatErrors(config.file, errors);
  absl::Status status = plugins.Create();
  if (status.ok()) status = plugins.Start();
  if (!status.ok()) return std::string(status.message());
  if ((plugins.store().table.caps & KW_KV_CAP_VOLATILE) != 0) {
    return "force_new_cluster needs a [storage] plugin that keeps its data on disk. Remove the option";
  }
  const core::CoreDeps deps = CoreDepsOf(plugins, services);
  if (!core::IsForcePending(deps)) {
    Log(services.logger, KW_LOG_WARN, "force_new_cluster_ignored",
        {{"reason",
          "the option was set at the previous start too, or the data directory is new or just restored"},
         {"hint", "remove force_new_cluster; it acts again only after one start without it"}});
    return "";
  }
  std::string error;
  const auto planned = core::PlanRecovery(core::RecoveryKind::kForced, core, deps, {}, &error);
  if (!planned.has_value() || !planned->commit(deps, &error)) return "force_new_cluster failed: " + error;
  const core::RecoveryPlan& plan = planned->plan;
  Log(services.logger, KW_LOG_WARN, "new_cluster_forced",
      {{"cluster", HexId(plan.cluster_id)},
       {"member", HexId(plan.member_id)},
       {"revision", plan.revision},
       {"keys", plan.keys},
       {"hint",
        "all other members are removed: move their data aside, because it may have later writes, and remove "
        "force_new_cluster"}});
  return "";
}

}  // namespace keyway
