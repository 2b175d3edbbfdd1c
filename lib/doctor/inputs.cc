// SPDX-License-Identifier: Apache-2.0
#include "doctor/inputs.h"

#include <algorithm>
#include <iomanip>
#include <numeric>
#include <sstream>
#include <utility>

namespace keyway::doctor {

void Metrics::AddText(std::string_view page) {
  std::istringstream lines{std::string(page)};
  for (std::string line; std::getline(lines, line);) {
    const size_t name_end = line.find_first_of("{ ");
    if (line.starts_with('#') || name_end == std::string::npos) continue;
    keywaypb::Sample sample;
    sample.set_name(line.substr(0, name_end));
    std::istringstream rest(line.substr(name_end));
    // Each label follows the opening brace or a comma.
    for (int separator = rest.get(); separator == '{' || separator == ','; separator = rest.get()) {
      std::string key;
      if (rest.peek() != '}' && std::getline(rest, key, '='))
        rest >> std::quoted((*sample.mutable_labels())[key]);
    }
    if (double value = 0; rest >> value) samples.emplace_back(std::move(sample)).set_value(value);
  }
}

void Metrics::AddReported(const Json& reported) {
  const auto add = [&](const char* suffix, double value) {
    keywaypb::Sample& sample = samples.emplace_back();
    sample.set_name(reported.at("name").get<std::string>() + suffix);
    sample.set_value(value);
    for (const auto& label : reported.at("labels").items())
      (*sample.mutable_labels())[label.key()] = label.value().get<std::string>();
  };
  if (reported.contains("value")) return add("", reported.at("value").get<double>());
  const auto counts = reported.at("counts").get<std::vector<double>>();
  add("_count", std::accumulate(counts.begin(), counts.end(), 0.0));
  add("_sum", reported.at("sum").get<double>());
}

std::vector<double> Metrics::ListValues(std::string_view name, const Label& label) const {
  std::vector<double> values;
  for (const keywaypb::Sample& sample : samples) {
    if (sample.name() != name) continue;
    const auto found = sample.labels().find(label.key);
    if (label.key.empty() || (found != sample.labels().end() && found->second == label.value))
      values.push_back(sample.value());
  }
  return values;
}

std::optional<double> Metrics::Sum(std::string_view name, const Label& label) const {
  const std::vector<double> values = ListValues(name, label);
  if (values.empty()) return std::nullopt;
  return std::accumulate(values.begin(), values.end(), 0.0);
}

std::set<std::string> Metrics::ListLabels(std::string_view name, const std::string& key) const {
  std::set<std::string> values;
  for (const keywaypb::Sample& sample : samples) {
    if (sample.name() == name && sample.labels().contains(key)) values.insert(sample.labels().at(key));
  }
  return values;
}

Options ParseOptions(const Json& options) {
  Options parsed;
  for (const Json& given : options) {
    keywaypb::PluginOption* const option = parsed.Add();
    option->set_key(given.value("key", ""));
    option->set_is_default(given.value("line", 0) == 0);
    // Iterating over a single value yields that value.
    for (const Json& value : given.at("value")) option->add_values(value.get<std::string>());
  }
  return parsed;
}

Plugins ParseInventory(const Json& inventory) {
  Plugins parsed;
  for (const Json& given : inventory.value("plugins", Json::array())) {
    keywaypb::PluginInfo* const plugin = parsed.Add();
    plugin->set_section(given.value("section", ""));
    plugin->set_id(given.value("id", ""));
    plugin->set_version(given.value("version", ""));
    *plugin->mutable_options() = ParseOptions(given.value("options", Json::array()));
  }
  return parsed;
}

bool HasOptions(const Plugins& plugins) {
  return std::ranges::any_of(plugins, [](const keywaypb::PluginInfo& one) { return !one.options().empty(); });
}

}  // namespace keyway::doctor
