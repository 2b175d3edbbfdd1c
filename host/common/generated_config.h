// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string_view>

namespace keyway {

// keyway-etcd sets this variable to the value of --adopt-etcd-data, which has no option in keyway.toml.
inline constexpr char kLauncherAdoptsVariable[] = "KEYWAY_LAUNCHER_ADOPTS";

// The file in DATA_DIR by which keyway-etcd notices that member/ was deleted. See tools/etcd/data_dir.h.
inline constexpr char kExpectedStampsFile[] = "/member-stamp";

// Returns whether keyway-etcd has written this configuration, as it does at every start. tools/etcd/data_dir.h has the
// header.
inline bool IsGeneratedConfig(std::string_view text) {
  return text.starts_with("# Generated from etcd's flags");
}

}  // namespace keyway
