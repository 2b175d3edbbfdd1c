// SPDX-License-Identifier: Apache-2.0
//
// Builds a plugin's sources with CMake or Cargo, for `plugin build`, `plugin dev` and `dist build`.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "absl/status/statusor.h"

namespace keyway::ctl {

inline constexpr char kRustSdkLink[] = "keyway-sdk";

// Builds the project in `source`, with the tools' output on standard error, and returns its plugin libraries: at least
// one. An empty `build_directory` selects the build tool's usual one.
absl::StatusOr<std::vector<std::string>> BuildPlugins(const std::filesystem::path& source,
                                                      std::filesystem::path build_directory);

// Points the link `keyway-sdk` of a Rust project at the crate of the SDK in `prefix`, unless the link already works.
// Cargo.toml names only the link, so the project builds with an SDK in any place.
absl::Status LinkRustSdk(const std::filesystem::path& project, const std::filesystem::path& prefix);

}  // namespace keyway::ctl
