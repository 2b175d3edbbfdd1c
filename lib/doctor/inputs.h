// SPDX-License-Identifier: Apache-2.0
//
// The typed forms of a member's metrics and plugins. Each page or report is parsed once.
#pragma once

#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "etcd/inspect.pb.h"

namespace keyway::doctor {

using Json = nlohmann::ordered_json;
using Plugins = google::protobuf::RepeatedPtrField<keywaypb::PluginInfo>;
using Options = google::protobuf::RepeatedPtrField<keywaypb::PluginOption>;

// Selects the series with this label. Without a key, it selects all.
struct Label {
  std::string key, value;
};

struct Metrics {
  // Adds a page in Prometheus's text format. Malformed lines are skipped.
  void AddText(std::string_view page);
  // Adds a sample of a member's report. Throws Json::exception if it is malformed.
  void AddReported(const Json& reported);

  [[nodiscard]] bool empty() const { return samples.empty(); }
  [[nodiscard]] std::vector<double> ListValues(std::string_view name, const Label& label = {}) const;
  // Returns nothing if there is no such series.
  [[nodiscard]] std::optional<double> Sum(std::string_view name, const Label& label = {}) const;
  // Returns the values that the label `key` has in the series of a metric.
  [[nodiscard]] std::set<std::string> ListLabels(std::string_view name, const std::string& key) const;

  std::vector<keywaypb::Sample> samples;
};

// These read the page /keyway/plugins, and an array of options in it. They throw Json::exception if it is malformed.
Plugins ParseInventory(const Json& inventory);
Options ParseOptions(const Json& options);

// Returns false for a list from which the member has left out the options.
bool HasOptions(const Plugins& plugins);

}  // namespace keyway::doctor
