// SPDX-License-Identifier: Apache-2.0
//
// Operations on the directory of a store or a log. That directory may be a mount point or a link, so they change only
// its entries. Functions that return a string return an error text, or an empty string.
#pragma once

#include <filesystem>
#include <string>
#include <system_error>
#include <vector>

#include "host/common/directory_swap.h"
#include "host/config/config.h"
#include "host/config/schema.h"

namespace keyway {

// `options[i]` belongs to `config.plugins[i]`.
std::vector<PluginDirectory> ListPluginDirectories(const Config& config, const std::vector<Options>& options);

// Deletes the plugin's entries durably. It refuses if a process holds the directory's lock. The shipped plugins tolerate
// other files in their directory, such as a backup, and those are kept.
[[nodiscard]] std::string DeletePluginEntries(const PluginDirectory& owner);

// Links the files of `from` into `to`, or copies them if that is on another file system. The lock file is left out.
[[nodiscard]] std::string LinkPluginEntries(const std::filesystem::path& from,
                                            const std::filesystem::path& to);

[[nodiscard]] std::string SyncFileOrDirectory(const std::filesystem::path& path);

// Returns an empty string if `code` is not an error.
std::string ExplainFileFailure(const char* action, const std::filesystem::path& path,
                               const std::error_code& code);

}  // namespace keyway
