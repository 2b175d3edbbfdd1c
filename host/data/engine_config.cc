// SPDX-License-Identifier: Apache-2.0
#include "host/data/engine_config.h"

#include <algorithm>
#include <filesystem>
#include <format>
#include <span>

#include "host/plugins/plugin_set.h"
#include "layout/programs.h"
#include "status/propagate.h"

namespace keyway {
namespace {

// Removes the options that start with `prefix`, and returns them without it.
std::vector<std::string> TakeOptionsBelow(std::string_view prefix, std::vector<std::string>* options) {
  std::vector<std::string> taken;
  for (const std::string& option : *options) {
    if (option.starts_with(prefix)) taken.push_back(option.substr(prefix.size()));
  }
  std::erase_if(*options, [&](const std::string& option) { return option.starts_with(prefix); });
  return taken;
}

// Returns the section of a configuration file that has the meaning of the plugin `name` with the options KEY=VALUE.
absl::StatusOr<PluginSection> MakeSection(const std::string& name, std::vector<std::string> options,
                                          PluginLoader* loader) {
  if (name.empty()) return absl::InvalidArgumentError("the name of a storage plugin is empty");
  PluginSection section;
  section.kind = "storage";
  section.label = section.raw.label = name;
  section.plugin = name.contains('/') ? std::filesystem::absolute(name).string() : name;
  const absl::StatusOr<const kw_descriptor*> plugin = loader->Load(section.plugin);
  if (!plugin.ok())
    return absl::InvalidArgumentError(std::string(plugin.status().message()) +
                                      layout::AdviseOnMissingPlugin(name));
  if (kw_has_id((*plugin)->provides, KW_KV_STORE) == 0)
    return absl::InvalidArgumentError(name + " does not provide " KW_KV_STORE);
  std::string known;
  for (const kw_config_field& field : std::span((*plugin)->fields, (*plugin)->field_count)) {
    known.append(known.empty() ? "" : ", ").append(field.key);
    const std::vector<std::string> texts = TakeOptionsBelow(std::format("{}=", field.key), &options);
    if (texts.empty()) continue;
    const OptionType type = ParseOptionType(field.type).value_or(OptionType());
    RawValue value = {.kind = RawValue::Kind::kString, .text = texts[0]};
    if (type.kind == OptionType::Kind::kStrings) {
      value = {.kind = RawValue::Kind::kStrings, .elements = texts};
    } else if (texts.size() > 1) {
      return absl::InvalidArgumentError(std::format("{}: the option \"{}\" is given twice", name, field.key));
    } else if (type.kind == OptionType::Kind::kBool || type.kind == OptionType::Kind::kInt) {
      value = ReadValueText(type, texts[0]);
    }
    value.key = field.key;
    value.path = {field.key};
    value.places.assign(texts.size(), {});
    section.raw.values.push_back(std::move(value));
  }
  std::vector<ConfigError> errors;
  CheckPluginOptions({}, section, {(*plugin)->fields, (*plugin)->field_count}, &errors);
  if (!errors.empty()) return absl::InvalidArgumentError(errors.front().message);
  if (options.empty()) return section;
  return absl::InvalidArgumentError(
      std::format("\"{}\": {} has no such option. Give KEY=VALUE with one of: {}",
                  options[0].substr(0, options[0].find('=')), name, known));
}

}  // namespace

absl::StatusOr<Config> ConfigureEngine(const protocol::Engine& engine, PluginLoader* loader) {
  Config config = {.file = "the command line", .check_level = "off"};
  for (protocol::Engine rest = engine;;) {
    const std::vector<std::string> wrapper = TakeOptionsBelow("wrapper.plugin=", &rest.options);
    if (wrapper.size() > 1) {
      return absl::InvalidArgumentError(
          "the option wrapper.plugin is given twice; a second wrapper is wrapper.wrapper.plugin");
    }
    std::vector<std::string> outer = wrapper.empty() ? wrapper : TakeOptionsBelow("wrapper.", &rest.options);
    KW_ASSIGN_OR_RETURN(PluginSection section, MakeSection(rest.plugin, rest.options, loader));
    (config.plugins.empty() ? config.plugins : config.plugins[0].wrappers).push_back(std::move(section));
    if (wrapper.empty()) break;
    rest = {wrapper[0], std::move(outer)};
  }
  const PluginSection& section = config.plugins[0];
  if (IsWrapper(**loader->Load(section.plugin))) {
    return absl::InvalidArgumentError(std::format(
        "{0} is a wrapper. Name the engine as the plugin, and add the option wrapper.plugin={0}. For "
        "encryption, add --encryption-key-file instead",
        engine.plugin));
  }
  if (std::ranges::contains(section.raw.values, "dir", &RawValue::key)) return config;
  return absl::InvalidArgumentError(engine.plugin + ": the option \"dir\" is missing");
}

void SetEncryption(bool is_encrypted, Config* config) {
  if (is_encrypted == config->encryption.has_value()) return;
  std::vector<PluginSection>& wrappers = config->plugins[0].wrappers;
  std::erase_if(wrappers, std::mem_fn(&PluginSection::is_encryption));
  config->encryption.reset();
  if (!is_encrypted) return;
  config->encryption.emplace();
  wrappers.insert(wrappers.begin(),
                  {.kind = "storage", .label = "encryption", .plugin = "encryption", .is_encryption = true});
}

std::string DescribeEngine(const Config& config, PluginLoader* loader) {
  std::string text = (*loader->Load(config.plugins[0].plugin))->id;
  for (const PluginSection& wrapper : config.plugins[0].wrappers)
    text = std::format("{} around {}", (*loader->Load(wrapper.plugin))->id, text);
  return text;
}

}  // namespace keyway
