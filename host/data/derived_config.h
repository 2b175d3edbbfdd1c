// SPDX-License-Identifier: Apache-2.0
//
// The configuration for a command that names only a data directory.
#pragma once

#include <string>

#include "absl/status/statusor.h"

namespace keyway {

// Returns a configuration that opens the store and the log in their default places. `key_file` may be empty.
absl::StatusOr<std::string> DeriveConfig(const std::string& data_dir, const std::string& key_file);

absl::Status ExplainMissingKeyFile(const std::string& directory);

}  // namespace keyway
