// SPDX-License-Identifier: Apache-2.0
#include "host/plugins/plugin_stack.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "host/config/stacks.h"
#include "host/plugins/option_faults.h"
#include "kernel/plugin/manifest.h"
#include "keyway/key_source.hpp"

namespace keyway {
namespace {

constexpr char kEncryptionPage[] = "/usr/share/doc/keyway/operate/encryption.md";

Options WithDirectory(Options options, const std::string& dir) {
  for (Option& option : options.list) {
    if (option.key != "dir") continue;
    option.values = {dir};
    option.literal = QuoteToml(dir);
  }
  return options;
}

// Returns why the plugin cannot be the wrapper that `section` names, or "".
std::string CheckWrapper(const PluginSection& section, const kw_descriptor& plugin,
                         const char* interface_id) {
  const bool encrypts = kw_has_id(plugin.needs, KW_KEYS) != 0;
  if (!IsWrapper(plugin)) {
    return absl::StrCat(plugin.id,
                        " is not a wrapper, because it does not need " KW_INNER ". Name an engine in [",
                        section.kind, "], and a wrapper in [", section.kind, ".wrapper]");
  }
  if (kw_has_id(plugin.provides, interface_id) == 0) {
    return absl::StrCat(plugin.id, " cannot wrap [", section.kind, "], because it does not provide ",
                        interface_id);
  }
  if (section.is_encryption && !encrypts) {
    return absl::StrCat(plugin.id, " cannot encrypt, because it does not need " KW_KEYS);
  }
  if (!section.is_encryption && encrypts) {
    return absl::StrCat(plugin.id,
                        " needs master keys. Configure it in the section [encryption] instead. See ",
                        kEncryptionPage);
  }
  return "";
}

}  // namespace

PluginStack::PluginStack(const Config& config, const PluginSection& section, const kw_descriptor& engine,
                         Options options, NodeServices* services)
    : interface_id_(section.kind == "storage" ? KW_KV_STORE : KW_LOG_STORE),
      dir_(StackDirectory(config, section)),
      services_(services),
      layers_{{&section, &engine, std::move(options)}} {}

void PluginStack::Load(const Config& config, PluginLoader* loader, std::vector<ConfigError>* errors) {
  for (const PluginSection& section : layers_.front().section->wrappers) {
    const absl::StatusOr<const kw_descriptor*> loaded = loader->Load(section.plugin);
    const std::string fault =
        loaded.ok() ? CheckWrapper(section, **loaded, interface_id_) : std::string(loaded.status().message());
    if (!fault.empty()) {
      const std::string message = absl::StrCat(section.label, ".plugin: ", fault);
      // The store and the log share the plugin of [encryption].
      const bool is_repeated = std::ranges::count(*errors, message, &ConfigError::message) != 0;
      if (!is_repeated) errors->push_back({section.place, message});
      continue;
    }
    const kw_descriptor& plugin = **loaded;
    const size_t error_count = errors->size();
    Options options =
        WithDirectory(CheckPluginOptions(config, section, {plugin.fields, plugin.field_count}, errors), dir_);
    if (errors->size() == error_count) {
      const bool is_outermost = &section == &layers_.front().section->wrappers.back();
      FindOptionFaults(plugin, section, is_outermost ? options : WithDirectory(options, dir_ + "/wrapped"),
                       errors, nullptr);
    }
    layers_.push_back({&section, &plugin, std::move(options)});
  }
}

Options PluginStack::OptionsForCheck() const {
  return WithDirectory(layers_.front().options, dir_ + "/wrapped");
}

int32_t PluginStack::Create(CreateInstance create, kw_plugin** out, kw_error* error) {
  create_ = std::move(create);
  return CreateLayer(layers_.size() - 1, dir_, out, error);
}

int32_t PluginStack::CreateLayer(size_t level, const std::string& dir, kw_plugin** out, kw_error* error) {
  const Layer& layer = layers_[level];
  InstanceHost& own = hosts_.emplace_back();
  PluginHost& host = own.host.emplace(services_, layer.descriptor, "");
  if (level > 0) {
    const bool has_dir = layers_.front().options.Find("dir") != nullptr;
    own.inner.emplace(interface_id_, dir, has_dir,
                      [this, level](const std::string& inner_dir, kw_plugin** inner, kw_error* failure) {
                        return CreateLayer(level - 1, inner_dir, inner, failure);
                      });
    host.Offer(KW_INNER, own.inner->table());
  }
  if (layer.section->is_encryption) host.Offer(KW_KEYS, services_->keys);
  return create_(*layer.descriptor, host.host(), WithDirectory(layer.options, dir), out, error);
}

std::string PluginStack::Name() const {
  std::string name;
  for (auto layer = layers_.rbegin(); layer != layers_.rend(); ++layer) {
    absl::StrAppend(&name, name.empty() ? "" : " around ", layer->section->plugin);
  }
  return name;
}

void PluginStack::AddWrappersTo(Options* options) const {
  std::string prefix;
  for (size_t level = 1; level < layers_.size(); ++level) {
    const PluginSection& section = *layers_[level].section;
    if (section.is_encryption) continue;
    prefix += "wrapper.";
    Option& name = options->list.emplace_back();
    name.key = prefix + "plugin";
    name.values = {section.plugin};
    name.literal = QuoteToml(section.plugin);
    name.line = section.place.line;
    for (const Option& option : layers_[level].options.list) {
      if (option.key != "dir") options->list.emplace_back(option).key = prefix + option.key;
    }
  }
}

void PluginStack::AddWrappersTo(std::vector<InventoryItem>* items) const {
  for (size_t level = 1; level < layers_.size(); ++level) {
    const Layer& layer = layers_[level];
    const PluginSection& section = *layer.section;
    const bool decrypts = section.is_encryption && (services_->keys->flags & KW_KEYS_DECRYPT) != 0;
    const std::string role = decrypts ? ".decryption" : ".encryption";
    items->push_back({section.is_encryption ? section.kind + role : section.label,
                      ManifestOf(*layer.descriptor), layer.options});
  }
}

std::string CheckPlaceInStack(const Config& config, const PluginSection& section, const kw_descriptor& plugin,
                              const Options& options) {
  const bool is_stack = section.kind == "storage" || section.kind == "log";
  if (IsWrapper(plugin) && kw_has_id(plugin.needs, KW_KEYS) != 0) {
    return absl::StrCat(plugin.id,
                        " is an encrypting wrapper. Configure it in the section [encryption]. See ",
                        kEncryptionPage);
  }
  if (IsWrapper(plugin)) {
    return absl::StrCat(plugin.id, " is a wrapper. Name it in [", is_stack ? section.kind : "storage",
                        ".wrapper], and the plugin that it wraps in this section");
  }
  if (!config.encryption) {
    const std::string dir = is_stack ? StackDirectory(config, section) : "";
    if (dir.empty() || !IsEncryptedDirectory(dir)) return "";
    return absl::StrCat(dir,
                        " is encrypted, but the configuration has no section [encryption]. Add it with the ",
                        "master key. Nothing was changed. See ", kEncryptionPage);
  }
  if (section.kind == "backup" && config.encryption->covers_backups &&
      kw_has_id(plugin.needs, KW_KEYS) == 0) {
    return absl::StrCat(plugin.id,
                        " cannot encrypt its backups. Use a plugin that can, or accept backups in ",
                        "clear text with [encryption] backups = \"clear\"");
  }
  const Option* const dir = options.Find("dir");
  const bool writes_to_data_dir = dir != nullptr && dir->line == 0 && options.Text("output") != "syslog";
  if (section.kind == "observer" && !config.encryption->decrypts && writes_to_data_dir) {
    return absl::StrCat(plugin.id,
                        " would write key names and user names in clear text to the data directory, ",
                        "which [encryption] protects. Set dir in this section to a place that may hold them");
  }
  return "";
}

}  // namespace keyway
