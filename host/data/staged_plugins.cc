// SPDX-License-Identifier: Apache-2.0
#include "host/data/staged_plugins.h"

#include <algorithm>
#include <utility>

namespace keyway {
namespace {

Config RedirectToNewFiles(Config config, const std::vector<PluginDirectory>& directories) {
  for (PluginSection& section : config.plugins) {
    const auto directory = std::ranges::find(directories, section.kind, &PluginDirectory::kind);
    if (directory == directories.end()) continue;
    RawValue option;
    option.key = "dir";
    option.path = {"dir"};
    option.kind = RawValue::Kind::kString;
    option.text = DirectorySwap::GetNewPath(directory->path);
    std::erase_if(section.raw.values, [](const RawValue& value) { return value.key == "dir"; });
    section.raw.values.push_back(std::move(option));
  }
  return config;
}

}  // namespace

StagedPlugins::StagedPlugins(Config config, const std::vector<PluginDirectory>& directories,
                             PluginLoader* loader, NodeServices* services)
    : config_(RedirectToNewFiles(std::move(config), directories)), plugins_(&config_, loader, services) {}

std::string StagedPlugins::Start() {
  std::vector<ConfigError> errors;
  plugins_.Load(&errors);
  return errors.empty() ? StartDataPlugins(&plugins_) : FormatErrors(config_.file, errors);
}

std::string StartDataPlugins(PluginSet* plugins) {
  absl::Status status = plugins->Create();
  if (status.ok()) status = plugins->Start();
  if (!status.ok()) {
    const bool is_running = FailureReasonOf(status) == FailureReason::kDirectoryLocked;
    return std::string(status.message()) + (is_running ? "; stop the member first" : "");
  }
  if ((plugins->store().table.caps & KW_KV_CAP_VOLATILE) == 0) return "";
  return "the [storage] plugin is not durable. Configure one that stores on disk";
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
