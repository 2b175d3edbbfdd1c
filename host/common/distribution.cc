// SPDX-License-Identifier: Apache-2.0
#include "host/common/distribution.h"

#include <filesystem>
#include <vector>

#include "absl/strings/str_join.h"
#include "host/common/installation.h"
#include "host/config/document.h"
#include "host/plugins/dist_lock.h"
#include "keyway/text_file.hpp"
#include "layout/disk_files.h"

namespace keyway {
namespace {

void AddLockFile(const std::string& path, Distribution* distribution) {
  std::string text;
  if (!ReadFileOrPipe(path, 1U << 20, &text).empty()) return;
  std::vector<ConfigError> errors;
  for (const RawSection& section : ParseDocument(text, &errors).sections) {
    std::map<std::string, std::string> values;
    for (const RawValue& value : section.values) values[value.key] = value.text;
    if (section.name == "dist") distribution->name = values["name"] + " " + values["version"];
    if (section.name == "plugin") distribution->plugins[values["id"]] = values["version"];
  }
}

}  // namespace

Distribution ReadDistribution(const std::string& root) {
  Distribution distribution;
  const std::string lock = root + "/" + kDistLockPath;
  AddLockFile(lock, &distribution);
  if (!distribution.name.empty()) return distribution;
  for (const std::filesystem::path& file : layout::ListEntries(lock + ".d")) {
    if (file.extension() == ".lock") AddLockFile(file, &distribution);
  }
  if (distribution.name.empty()) return distribution;
  // Packages allow plugins that are in no lock file.
  for (const std::filesystem::path& file : layout::ListEntries(root + "/lib/keyway/plugins")) {
    if (file.extension() != ".so") continue;
    for (const Manifest& manifest : ReadLibraryManifests(file).value_or(std::vector<Manifest>()))
      distribution.plugins[manifest.id] = manifest.version;
  }
  return distribution;
}

std::string FormatPluginVersions(const std::map<std::string, std::string>& plugins) {
  return absl::StrJoin(plugins, ", ", absl::PairFormatter(" "));
}

}  // namespace keyway
