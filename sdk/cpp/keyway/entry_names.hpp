// SPDX-License-Identifier: Apache-2.0
//
// The entries of a plugin's directory that are not the plugin's files.
#pragma once

#include <string_view>

namespace keyway {

// Returns whether `name` is a subdirectory into which the host has moved the data of a removed member. Plugins ignore it.
inline bool IsSetAsideName(std::string_view name) {
  constexpr std::string_view kPrefix = "removed-";
  return name.starts_with(kPrefix) && name.size() > kPrefix.size() &&
         name.find_first_not_of("0123456789", kPrefix.size()) == std::string_view::npos;
}

// Returns whether `name` is an entry that file systems and provisioning tools leave in a volume that has no data.
inline bool IsVolumeEntry(std::string_view name) {
  return name == "lost+found" || name == ".snapshot" || name == ".zfs" || name == ".keep" ||
         name == ".gitkeep" || name == ".DS_Store" || name.starts_with(".nfs");
}

}  // namespace keyway
