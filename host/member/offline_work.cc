// SPDX-License-Identifier: Apache-2.0
#include "host/member/offline_work.h"

#include <string>

#include "host/data/auto_restore.h"
#include "host/data/data_plugins.h"
#include "host/data/recover.h"
#include "host/data/restore.h"
#include "host/data/unused_data.h"
#include "host/start/core_options.h"

namespace keyway {

int WorkOffline(const OfflineWork& work) {
  const DaemonOptions& options = *work.options;
  const Config& config = *work.config;
  PluginSet* const plugins = work.plugins;
  if (const std::string fault = LoadMasterKeys(config, /*keeps_form=*/true, work.keys); !fault.empty()) {
    return RefuseRecovery(fault);
  }
  const DataDirectory directory(config, plugins->PluginOptions());
  UnusedData unused(config, plugins->PluginOptions());
  if (const std::string fault = options.restore ? unused.BeginRestore() : ""; !fault.empty()) {
    return RefuseRecovery(fault);
  }
  const auto refuse = [&](const std::string& reason) {
    plugins->Stop();
    if (options.restore) unused.EndRestore(/*is_complete=*/false);
    if (!options.restore) unused.UndoCreation();
    return RefuseRecovery(reason);
  };
  absl::Status status = plugins->Create();
  if (status.ok()) status = plugins->Start();
  if (!status.ok()) {
    const bool is_running = FailureReasonOf(status) == FailureReason::kDirectoryLocked;
    return refuse(std::string(status.message()) + (is_running ? "; stop the member first" : ""));
  }
  if ((plugins->store().table.caps & KW_KV_CAP_VOLATILE) != 0) {
    return refuse("the [storage] plugin is not durable. Configure one that stores on disk");
  }
  core::CoreConfig core = CoreConfigOf(config, {});
  const core::CoreDeps deps = CoreDepsOf(*plugins, *work.services);
  if (!options.restore) {
    return RecoverAlone({&config, core, deps, plugins, work.loader, work.services, options.recover_urls,
                         options.recover_fenced, options.exports});
  }
  core.policy.start.restore_incarnations = ReadRestoreIncarnations(config);
  if (config.policy.start.initial_auth) core.policy.start.root_secret.emplace();
  WriteEtcdGuard(directory, work.services->logger);
  return RestoreBackup(core, deps, plugins, &unused, directory);
}

void WriteEtcdGuard(const DataDirectory& directory, Logger* logger) {
  const std::string fault = directory.WriteEtcdGuard();
  if (!fault.empty()) Log(logger, KW_LOG_WARN, "etcd_guard_not_written", {{"reason", fault}});
}

}  // namespace keyway
