// SPDX-License-Identifier: Apache-2.0
//
// Files without a name, which pass a configuration to a child or collect its output.
#pragma once

#include <optional>
#include <string>

namespace keyway::process {

// Returns a close-on-exec descriptor of an empty file that only this user can read, or -1 with errno set. The file is in memory,
// unless a sandbox forbids that. It must therefore not hold a master key.
int CreateScratchFile(const char* name);

// Returns a path that stands for an open file, also in a child that inherits the descriptor.
std::string FormatDescriptorPath(int descriptor);

// Returns the content of the regular file that a path of FormatDescriptorPath() stands for. It works without /proc. Returns
// nothing for any other path, and after an error.
std::optional<std::string> ReadDescriptorPath(const std::string& path);

// Returns whether the path names one of this process's descriptors, which means something else to another process.
inline bool IsDescriptorPath(const std::string& path) {
  return path.starts_with("/dev/fd/") || path.starts_with("/proc/") || path == "/dev/stdin";
}

}  // namespace keyway::process
