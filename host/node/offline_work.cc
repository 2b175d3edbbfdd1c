// SPDX-License-Identifier: Apache-2.0
#include "host/node/offline_work.h"

#include <print>

#include "absl/strings/ascii.h"
#include "host/common/config_file.h"
#include "host/common/etcd_layout.h"
#include "host/common/generated_cluster.h"
#include "host/common/generated_config.h"
#include "host/common/installation.h"
#include "host/data/backup_reader.h"
#include "host/data/data_owner.h"
#include "host/data/derived_config.h"
#include "host/data/export.h"
#include "host/data/master_keys.h"
#include "host/data/recover.h"
#include "host/data/rewrite.h"
#include "host/start/config_checks.h"
#include "host/start/core_options.h"
#include "host/start/path_options.h"
#include "host/system/exit_codes.h"
#include "host/system/plugin_watchdog.h"
#include "keyway/owner.hpp"
#include "status/propagate.h"

namespace keyway {
namespace {

struct LoadedConfig {
  Config config;
  std::vector<Options> options;
  bool is_generated = false;  // keyway-etcd has written it.
};

absl::StatusOr<LoadedConfig> LoadOfflineConfig(const protocol::Request& request, const OfflineHost& host) {
  const auto* const maybe_restore = std::get_if<protocol::Restore>(&request.work);
  std::string text = request.config_text;
  if (text.empty() && request.config_file.empty()) {
    KW_ASSIGN_OR_RETURN(text, DeriveConfig(request.data_dir, request.key_file));
  }
  const bool has_file = text.empty();
  const std::string name = has_file ? request.config_file : "the configuration for these flags";
  std::vector<ConfigError> errors;
  Config config = has_file ? ReadConfigFile(name, request.data_dir, *host.loader, &errors, &text)
                           : ParseConfigText(text, name, request.data_dir, *host.loader, &errors);
  if (maybe_restore != nullptr && errors.empty()) {
    const bool prefers_etcd_layout = maybe_restore->uses_etcd_layout || IsGeneratedConfig(text);
    config.policy.has_etcd_layout =
        FindMemberDirectory(config.data_dir, prefers_etcd_layout) != config.data_dir;
    CorrectGeneratedCluster(text, &config, &errors);
  }
  const bool is_dry_run = maybe_restore != nullptr && maybe_restore->is_dry_run;
  if (is_dry_run) StandInForService(config);
  KeepOnlyDataPlugins(&config);
  PluginSet plugins(&config, host.loader, host.services);
  if (!config.plugins.empty()) plugins.Load(&errors);  // After a syntax error there is nothing to load.
  if (errors.empty()) CheckAmbiguousQuantities(config, plugins, &errors);
  // The tools generate configurations from flags that they have judged, and that may be etcd's.
  if (has_file && !IsGeneratedConfig(text)) CheckAmbiguousPaths(config, plugins, &errors);
  if (is_dry_run && errors.empty()) ReviewDeployment(config, plugins, &errors);
  if (errors.empty()) return LoadedConfig{config, plugins.PluginOptions(), IsGeneratedConfig(text)};
  std::string message = name + " has errors:\n" + FormatErrors(name, errors);
  absl::StripTrailingAsciiWhitespace(&message);
  return absl::InvalidArgumentError(message);
}

// `key_file`, unless it is empty, replaces the keys of the configuration. No command converts existing data.
absl::Status LoadOfflineKeys(const Config& config, const std::string& key_file, KeySource* keys) {
  keys->set_flags(KW_KEYS_KEEP_FORM);
  const std::string fault =
      key_file.empty() ? LoadMasterKeys(config, /*keeps_form=*/true, keys) : keys->ReadFile(key_file);
  return fault.empty() ? absl::OkStatus() : absl::FailedPreconditionError(fault);
}

absl::Status DoWork(const protocol::Request& request, const OfflineWork& work, bool is_generated) {
  if (const auto* restore = std::get_if<protocol::Restore>(&request.work))
    return RestoreBackup(work, {.replaces_data = restore->replaces_data, .keeps_token = is_generated});
  if (const auto* adopt = std::get_if<protocol::Adopt>(&request.work)) {
    const std::string database = std::filesystem::path(".") / adopt->database;
    return RestoreThroughReader(work, adopt, {"import", "--skip-log-check"}, {database},
                                [] { return false; });
  }
  if (const auto* recover = std::get_if<protocol::Recover>(&request.work))
    return RecoverMember(work, *recover);
  if (const auto* exported = std::get_if<protocol::Export>(&request.work))
    return ExportMember(work, *exported);
  return std::holds_alternative<protocol::Defrag>(request.work) ? DefragmentStore(work) : SetDataAside(work);
}

absl::Status ServeRequest(const protocol::Request& request, protocol::Channel* channel,
                          const OfflineHost& host) {
  using Access = MemberDirectory::Access;
  if (request.keeps_root_rights) {
    CreateFilesAsOwnerOf(request.owner_path);
  } else if (!request.owner_path.empty()) {
    KW_RETURN_IF_ERROR(BecomeOwnerOfPath(request.owner_path));
  }
  if (const auto* rewrite = std::get_if<protocol::Rewrite>(&request.work)) {
    KW_RETURN_IF_ERROR(LoadOfflineKeys({}, request.key_file, host.keys));
    KW_ASSIGN_OR_RETURN(PluginLoader* const loader, GetToolLoader(rewrite->plugin_directory));
    return RewriteStore(*rewrite, {loader, host.services}, channel, host.on_user_chosen);
  }
  KW_ASSIGN_OR_RETURN(const LoadedConfig loaded, LoadOfflineConfig(request, host));
  const auto* const maybe_restore = std::get_if<protocol::Restore>(&request.work);
  if (maybe_restore != nullptr && maybe_restore->is_dry_run) {
    channel->Send(protocol::Opened{});
    return absl::OkStatus();
  }
  // An export changes nothing, and its copy belongs to the user who runs it.
  const bool only_reads = std::holds_alternative<protocol::Export>(request.work);
  if (!only_reads) KW_RETURN_IF_ERROR(ActAsDataOwner(loaded.config, loaded.options));
  host.on_user_chosen();
  const bool is_defrag = std::holds_alternative<protocol::Defrag>(request.work);
  if (!is_defrag) StartPluginWatchdog(loaded.config, host.services->logger, host.services->metrics);

  const bool creates = maybe_restore != nullptr || std::holds_alternative<protocol::Adopt>(request.work);
  MemberDirectory directory(MemberPaths::Of(loaded.config, loaded.options));
  absl::Status status = directory.Open(only_reads ? Access::kRead
                                       : creates  ? Access::kRestore
                                                  : Access::kChange);
  if (only_reads) directory.ConfirmCreation();
  if (status.ok() && (!is_defrag || directory.IsEncrypted()))
    status = LoadOfflineKeys(loaded.config, request.key_file, host.keys);
  if (status.ok()) {
    status = DoWork(
        request,
        {loaded.config, CoreConfigOf(loaded.config, {}), &directory, {host.loader, host.services}, channel},
        loaded.is_generated);
  }
  if (!status.ok()) directory.UndoCreation();
  return status;
}

}  // namespace

int WorkOffline(const protocol::Request& request, protocol::Channel* channel, const OfflineHost& host) {
  const absl::Status status = ServeRequest(request, channel, host);
  if (!status.ok() && std::holds_alternative<protocol::Adopt>(request.work)) {
    if (!absl::IsAborted(status)) std::println(stderr, "{}", std::string(status.message()));
  } else if (!status.ok()) {
    channel->Send(protocol::Refusal{std::string(status.message())});
  }
  channel->Flush();
  return status.ok() ? kExitOk : kExitRuntime;
}

}  // namespace keyway
