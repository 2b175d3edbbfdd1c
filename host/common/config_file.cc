// SPDX-License-Identifier: Apache-2.0
#include "host/common/config_file.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <utility>

#include "host/common/etcd_layout.h"
#include "host/common/machine_defaults.h"
#include "host/config/deployment.h"
#include "keyway/text_file.hpp"
#include "process/scratch_file.h"

namespace keyway {
namespace {

constexpr size_t kConfigBytesMax = 1u << 20;

// Returns the options that KEYWAY_ environment variables override.
std::vector<Override> ReadEnvironmentOverrides() {
  const std::pair<const char*, Override> known[] = {
      {"KEYWAY_NODE_NAME", {"node", "name", "", false}},
      {"KEYWAY_ADVERTISE_CLIENT_URLS", {"node", "advertise_client_urls", "", true}},
      {"KEYWAY_CLUSTER_TOKEN", {"cluster", "token", "", false}},
      {"KEYWAY_CLUSTER_STATE", {"cluster", "state", "", false}}};
  std::vector<Override> overrides;
  for (const auto& [variable, option] : known) {
    const char* const value = std::getenv(variable);
    if (value != nullptr && *value != '\0') overrides.emplace_back(option).text = value;
  }
  return overrides;
}

// A node that is alone needs no transport, and one without users no authenticator. Where the default ones are
// installed it has them, so that members and users can be added.
void LeaveOutAbsentPlugins(const PluginLoader& loader, Config* config) {
  const bool is_alone =
      config->members.size() == 1 && !config->join_existing && !config->policy.start.is_auto;
  std::erase_if(config->plugins, [&](const PluginSection& section) {
    const bool is_optional = section.kind == "auth" || (section.kind == "transport" && is_alone);
    return is_optional && section.place.line == 0 && !loader.Has(section.plugin);
  });
}

// Adds a section of this kind for the plugin, if that is installed and has none. It goes before the first section whose
// kind is one of `later_kinds`.
void AddInstalledPlugin(const std::string& id, const std::string& kind,
                        std::initializer_list<std::string_view> later_kinds, const PluginLoader& loader,
                        Config* config) {
  const auto is_configured = [&id](const PluginSection& section) {
    return section.plugin == id || section.plugin.ends_with("/" + id + ".so");
  };
  if (config->plugins.empty() || std::ranges::any_of(config->plugins, is_configured) || !loader.Has(id))
    return;
  PluginSection section;
  section.kind = section.label = section.raw.name = section.raw.label = kind;
  section.raw.is_element = true;
  section.plugin = id;
  const auto starts_later = [later_kinds](const PluginSection& other) {
    return std::ranges::count(later_kinds, other.kind) != 0;
  };
  config->plugins.insert(std::ranges::find_if(config->plugins, starts_later), std::move(section));
}

// The programs pass generated configurations by descriptor. Without /proc, the path of a descriptor does not exist.
std::string ReadConfigText(const std::string& path, std::string* text) {
  std::optional<std::string> passed;
  if (access(path.c_str(), F_OK) != 0) passed = process::ReadDescriptorPath(path);
  if (!passed) return ReadDocumentFile(path, kConfigBytesMax, text);
  *text = std::move(*passed);
  return "";
}

}  // namespace

Config ReadConfigFile(const std::string& path, const std::string& data_dir, const PluginLoader& loader,
                      std::vector<ConfigError>* errors, std::string* maybe_text) {
  std::string text;
  if (std::string error = ReadConfigText(path, &text); !error.empty()) {
    if (text.size() > kConfigBytesMax) error = "the configuration file is larger than the limit of 1 MiB";
    errors->push_back({{}, error});
    return {};
  }
  if (maybe_text != nullptr) *maybe_text = text;
  return ParseConfigText(text, path, data_dir, loader, errors);
}

Config ParseConfigText(const std::string& text, const std::string& path, const std::string& data_dir,
                       const PluginLoader& loader, std::vector<ConfigError>* errors) {
  Config config = ParseConfig(text, path, errors, ReadEnvironmentOverrides());
  if (!data_dir.empty()) config.data_dir = data_dir;
  config.policy.has_etcd_layout = FindMemberDirectory(config.data_dir) != config.data_dir;
  LeaveOutAbsentPlugins(loader, &config);
  // Limits must work in an emergency without a restart, and a record must exist before anyone knows that it is needed.
  AddInstalledPlugin("rate-limit", "admission", {"admission", "api", "backup"}, loader, &config);
  AddInstalledPlugin("flight-recorder", "metrics", {"observer", "http", "admission", "api", "backup"}, loader,
                     &config);
  ApplyMachineDefaults(&config, errors);
  // An empty store beside etcd's would say that all is well.
  if (!config.data_dir.empty() && access((config.data_dir + "/member/snap/db").c_str(), F_OK) == 0) {
    errors->push_back({{},
                       "node.data_dir: \"" + config.data_dir +
                           "\" holds the data of an etcd, which Keyway cannot open in place. Choose another "
                           "directory, and import the data with \"keywayctl import\""});
  }
  return config;
}

}  // namespace keyway
