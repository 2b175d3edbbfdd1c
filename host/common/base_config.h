// SPDX-License-Identifier: Apache-2.0
//
// The configuration that lies under etcd's flags. It has up to two layers: the shipped configuration of the distribution
// that the program belongs to, and the user's base file. A section of the base file replaces the shipped section of the same
// name, or in a list such as [[auth]] the one of the same plugin. A section that names no plugin keeps the shipped one.
//
// The shipped configuration describes no particular member, so its name, directories, addresses and cluster are left out.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"

namespace keyway::base_config {

inline constexpr char kPathVariable[] = "ETCD_BASE_CONFIG";

struct Option {
  std::string key;                 // As it is written in TOML. Nested tables become dotted keys.
  std::string name;                // The last part of the key, without quotes.
  std::string literal;             // The value as it is written in TOML.
  std::vector<std::string> texts;  // The value if it is a string, or the strings of an array.
  uint32_t line = 0;
};

struct Section {
  // Returns null if the section lacks the option.
  [[nodiscard]] const Option* Find(std::string_view key) const;
  // Returns the value of a string option, or an empty string.
  [[nodiscard]] std::string GetText(std::string_view key) const;
  // Returns the ID of the section's plugin, or of the default plugin of its kind. A path counts as its file name.
  [[nodiscard]] std::string GetPlugin() const;

  std::string name;  // The table [cluster.members] is a section of its own.
  bool is_list = false;
  bool is_shipped = false;
  std::string file;
  std::vector<Option> options;
  uint32_t line = 0;
};

struct BaseConfig {
  // Returns the first section of this name, or null. A `plugin` that is not empty must match too.
  [[nodiscard]] const Section* Find(std::string_view name, std::string_view plugin = "") const;
  // Returns false only if the program belongs to a distribution that lacks the plugin.
  [[nodiscard]] bool HasPlugin(const std::string& id) const;

  std::vector<Section> sections;
  std::optional<std::set<std::string>> distribution_plugins;
  // Returns the section [storage] or [log] as TOML. A `directory` that is not empty replaces its option `dir`.
  [[nodiscard]] std::string FormatDataSection(const std::string& name, const std::string& directory) const;

  std::string shipped_data_dir, shipped_store_dir;  // The sections lack them. Each may be empty.
};

// Reads the shipped configuration if `root` is a distribution, and then `file` unless that is empty.
absl::Status Load(const std::string& root, const std::string& file, BaseConfig* out);

}  // namespace keyway::base_config
