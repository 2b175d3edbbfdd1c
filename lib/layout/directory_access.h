// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <string>
#include <system_error>

namespace keyway::layout {

// Returns the errno that keeps this process from creating files in `directory`, or 0. A missing directory is judged by
// its nearest parent that exists. The call changes nothing, but it blocks on a hung mount.
inline int FindDirectoryWriteError(const std::string& directory) {
  std::error_code code;
  std::filesystem::path at = std::filesystem::absolute(directory, code);
  int failure = code.value();
  for (; !code; at = at.parent_path()) {
    failure = ::faccessat(AT_FDCWD, (at / ".").c_str(), W_OK | X_OK, AT_EACCESS) == 0 ? 0 : errno;
    if (failure != ENOENT || !at.has_relative_path()) break;
  }
  return failure;
}

}  // namespace keyway::layout
