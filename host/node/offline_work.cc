// SPDX-License-Identifier: Apache-2.0
#include "host/node/offline_work.h"

#include <sys/prctl.h>

#include <csignal>
#include <string>
#include <utility>

#include "host/data/auto_restore.h"
#include "host/data/data_plugins.h"
#include "host/data/data_swap.h"
#include "host/data/recover.h"
#include "host/data/restore.h"
#include "host/data/staged_plugins.h"
#include "host/data/unused_data.h"
#include "host/start/core_options.h"
#include "host/times/time_file.h"

namespace keyway {

int WorkOffline(const OfflineWork& work) {
  // This process must not outlive keywayctl, or it would disturb the next attempt. A change of user clears the setting.
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  const DaemonOptions& options = *work.options;
  const Config& config = *work.config;
  PluginSet* const plugins = work.plugins;
  std::string fault = LoadMasterKeys(config, /*keeps_form=*/true, work.keys);
  if (fault.empty()) fault = DataSwap(config, plugins->PluginOptions()).FinishPending();
  if (!fault.empty()) return RefuseRecovery(fault);
  core::CoreConfig core = CoreConfigOf(config, {});
  if (options.restore) {
    core.policy.start.restore_incarnations = ReadRestoreIncarnations(config);
    if (config.policy.start.initial_auth) core.policy.start.root_secret.emplace();
    const DataDirectory directory(config, plugins->PluginOptions());
    // These notes can be read even if the earlier store is damaged, or its master key is lost.
    const std::vector<times::Note> notes = times::ReadTimeFile(config.data_dir).notes;
    return RestoreBackup({&config, std::move(core), plugins->PluginOptions(), work.loader, work.services,
                          notes.empty() ? 0 : notes.back().revision,
                          [&] { WriteEtcdGuard(directory, work.services->logger); }});
  }
  const UnusedData unused(config, plugins->PluginOptions());
  if (fault = StartDataPlugins(plugins); !fault.empty()) {
    plugins->Stop();
    unused.UndoCreation();
    return RefuseRecovery(fault);
  }
  return RecoverAlone({&config, core, CoreDepsOf(*plugins, *work.services), plugins, work.loader,
                       work.services, options.recover_urls, options.recover_fenced, options.exports});
}

void WriteEtcdGuard(const DataDirectory& directory, Logger* logger) {
  const std::string fault = directory.WriteEtcdGuard();
  if (!fault.empty()) Log(logger, KW_LOG_WARN, "etcd_guard_not_written", {{"reason", fault}});
}

}  // namespace keyway
