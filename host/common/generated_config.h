// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <cstdlib>
#include <map>
#include <string>
#include <string_view>

namespace keyway {

// Returns whether keyway-etcd has written this configuration, as it does at every start. tools/etcd/data_dir.h has the
// header.
inline bool IsGeneratedConfig(std::string_view text) {
  return text.starts_with("# Generated from etcd's flags");
}

// Takes a line "PATH:LINE:COLUMN: TEXT" about the generated configuration `path`. If that line comes from the base file, it
// replaces the position by the one in `base_lines`, and returns true.
inline bool PointAtBaseFile(const std::string& path, const std::map<int64_t, std::string>& base_lines,
                            std::string* line) {
  if (!line->starts_with(path + ":")) return false;
  const auto origin = base_lines.find(std::strtoll(&(*line)[path.size() + 1], nullptr, 10));
  if (origin != base_lines.end()) line->replace(0, line->find(": ", path.size()), origin->second);
  return origin != base_lines.end();
}

}  // namespace keyway
