// SPDX-License-Identifier: Apache-2.0
#include "host/data/data_plugins.h"

#include <algorithm>
#include <utility>

#include "status/propagate.h"

namespace keyway {
namespace {

Config RedirectDataPlugins(Config config, const std::vector<PluginDirectory>& places) {
  KeepOnlyDataPlugins(&config);
  for (PluginSection& section : config.plugins) {
    const auto place = std::ranges::find(places, section.kind, &PluginDirectory::kind);
    if (place == places.end()) continue;
    RawValue option;
    option.key = "dir";
    option.path = {"dir"};
    option.kind = RawValue::Kind::kString;
    option.text = place->path;
    std::erase_if(section.raw.values, [](const RawValue& value) { return value.key == "dir"; });
    section.raw.values.push_back(std::move(option));
  }
  return config;
}

}  // namespace

core::CoreDeps CoreDepsOf(const PluginSet& plugins, const NodeServices& services) {
  return {.store_plugin = plugins.store().plugin,
          .store = &plugins.store().table,
          .log_plugin = plugins.log().plugin,
          .log = &plugins.log().table,
          .transport_plugin = plugins.transport().plugin,
          .transport = &plugins.transport().table,
          .logger = services.logger,
          .metrics = services.metrics};
}

void KeepOnlyDataPlugins(Config* config) {
  std::erase_if(config->plugins, [](const PluginSection& section) {
    return section.kind != "storage" && section.kind != "log";
  });
  config->check_level = "off";
}

DataPlugins::DataPlugins(Config config, const std::vector<PluginDirectory>& places,
                         const PluginSource& source)
    : config_(RedirectDataPlugins(std::move(config), places)), plugins_(&config_, source.loader, &services_) {
  services_.clock = source.services->clock;
  services_.logger = source.services->logger;
  services_.SetLogLevel(kw_log_level(&source.services->log));
  services_.metrics = &metrics_;
  services_.kernel = source.services->kernel;
  services_.keys = source.services->keys;
}

absl::Status DataPlugins::Start() {
  std::vector<ConfigError> errors;
  plugins_.Load(&errors);
  if (!errors.empty()) return absl::InvalidArgumentError(errors.front().message);
  KW_RETURN_IF_ERROR(plugins_.Create());
  KW_RETURN_IF_ERROR(plugins_.Start());
  if ((plugins_.store().table.caps & KW_KV_CAP_VOLATILE) == 0) return absl::OkStatus();
  return absl::FailedPreconditionError(
      "the [storage] plugin is not durable. Configure one that stores on disk");
}

absl::Status ConfirmOpenedData(const OfflineWork& work) {
  const MemberPaths& paths = work.directory->paths();
  switch (work.directory->state()) {
    case MemberState::kNoFiles:
    case MemberState::kRestoreInterrupted:
      if (paths.directories.empty() || paths.directories.front().kind != "storage") break;
      return absl::FailedPreconditionError(
          paths.directories.front().path +
          " holds no data of a member. Check the path, and that its disk is mounted");
    case MemberState::kEmptyNode:
    case MemberState::kLogOnly:
    case MemberState::kData:
    case MemberState::kRestoreAbandoned:
    case MemberState::kRestoreInstalled:
    case MemberState::kRestoreUnknown:
      break;
  }
  work.channel->Send(protocol::Opened{.is_encrypted = work.directory->IsEncrypted()});
  return work.channel->Receive<protocol::Proceed>().status();
}

std::vector<PluginDirectory> ListNewPlaces(std::vector<PluginDirectory> directories) {
  for (PluginDirectory& directory : directories) directory.path = DirectorySwap::GetNewPath(directory.path);
  return directories;
}

bool HasCustomStoreWrapper(const Config& config) {
  return std::ranges::any_of(config.plugins, [](const PluginSection& section) {
    return section.kind == "storage" && !std::ranges::all_of(section.wrappers, &PluginSection::is_encryption);
  });
}

SpaceNeed EstimateSpaceNeed(const Config& config, uint64_t record_bytes) {
  const bool is_lmdb = std::ranges::count(config.plugins, "storage-lmdb", &PluginSection::plugin) != 0;
  return {.bytes = record_bytes, .is_certain = is_lmdb && !HasCustomStoreWrapper(config)};
}

}  // namespace keyway
