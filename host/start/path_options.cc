// SPDX-License-Identifier: Apache-2.0
#include "host/start/path_options.h"

#include <algorithm>
#include <span>
#include <string_view>

#include "text/ambiguous_value.h"

namespace keyway {
namespace {

struct OptionValue {
  std::string name, text;
  SourcePlace place;
  bool is_path = false;
};

void AddValues(const std::string& label, const Options& options, std::span<const kw_config_field> fields,
               std::vector<OptionValue>* values) {
  for (const Option& option : options.list) {
    const bool has_path_type = std::ranges::any_of(fields, [&](const kw_config_field& field) {
      return field.key == option.key && std::string_view(field.type) == "path";
    });
    const bool is_path = has_path_type || IsPathName(option.key);
    // A default that is derived from data_dir would repeat its error.
    if (option.line == 0 || (option.is_secret && !option.key.ends_with("_file"))) continue;
    for (size_t i = 0; i < option.values.size(); ++i) {
      const SourcePlace place = i < option.places.size() ? option.places[i] : SourcePlace();
      // Another vendor's plugin may take a path as a string under any name.
      const bool looks_like_path =
          option.values[i].starts_with("~/") || option.values[i].starts_with("$HOME/");
      values->push_back({label + "." + option.key, option.values[i], place, is_path || looks_like_path});
    }
  }
}

std::vector<OptionValue> ListValues(const Config& config, const PluginSet& plugins) {
  std::vector<OptionValue> values;
  for (const Config::KernelSection& section : config.kernel_sections)
    AddValues(section.label, section.options, KernelFields(section.label), &values);
  const auto has_data_dir = [&](const OptionValue& value) { return value.text == config.data_dir; };
  if (std::ranges::none_of(values, has_data_dir)) values.push_back({"--data-dir", config.data_dir, {}, true});
  for (const std::string& url : config.listen_peer_urls)
    values.push_back({"transport.listen_urls", url, {}, false});
  const std::vector<Options> options = plugins.PluginOptions();
  for (size_t i = 0; i < options.size(); ++i)
    AddValues(config.plugins[i].label, options[i], plugins.FieldsOf(i), &values);
  return values;
}

}  // namespace

std::vector<std::string> ListNamedPaths(const Config& config, const PluginSet& plugins) {
  std::vector<std::string> paths;
  for (const OptionValue& value : ListValues(config, plugins)) {
    // The transport writes its token_file itself.
    if (value.is_path && !value.text.empty() && value.name != "transport.token_file")
      paths.push_back(value.text);
  }
  const auto add_library = [&](const PluginSection& section) {
    if (section.plugin.starts_with('/')) paths.push_back(section.plugin);
  };
  for (const PluginSection& section : config.plugins) {
    add_library(section);
    std::ranges::for_each(section.wrappers, add_library);
  }
  return paths;
}

void CheckAmbiguousPaths(const Config& config, const PluginSet& plugins, std::vector<ConfigError>* errors) {
  for (const OptionValue& value : ListValues(config, plugins)) {
    if (const auto reason = FindAmbiguousPath(value.text, value.is_path))
      errors->push_back({value.place, value.name + ": " + *reason});
  }
}

}  // namespace keyway
