// SPDX-License-Identifier: Apache-2.0
//
// Operations on the directory of a store or a log. That directory may be a mount point or a link, so they change only
// its entries.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "host/config/config.h"
#include "host/config/schema.h"
#include "host/data/directory_swap.h"

namespace keyway {

// `options[i]` belongs to `config.plugins[i]`.
std::vector<PluginDirectory> ListPluginDirectories(const Config& config, const std::vector<Options>& options);

// Deletes the plugin's entries durably. It refuses if a process holds the directory's lock. The shipped plugins tolerate
// other files in their directory, such as a backup, and those are kept.
absl::Status DeletePluginEntries(const PluginDirectory& owner);

// Links the files of `from` into `to`, or copies them if that is on another file system. The lock file is left out.
absl::Status LinkPluginEntries(const std::filesystem::path& from, const std::filesystem::path& to);

enum class FileScope : uint8_t {
  kAll,
  kOfPlugins,  // Files that the plugin has not written are left out.
  kNew,        // The new files of a DirectorySwap, named as they will be afterwards.
};

// Returns a line with the path, inode, size and time of each file, so that any write changes the text. It is empty if a
// directory cannot be read.
std::string DescribeFiles(const std::vector<PluginDirectory>& directories, FileScope scope = FileScope::kAll);

// Returns the directory's line in the mark `restoring` of a release up to 0.7, or an empty string. The lock file identifies
// the contents: a store that is moved or copied into the directory brings its own.
std::string DescribeLockFile(const std::string& directory);

}  // namespace keyway
