// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <filesystem>

namespace keyway::layout {

// Calls fsync() on a file or a directory. `flags` are added to those of open(). Returns 0 or an errno.
inline int SyncPath(const std::filesystem::path& path, int flags) {
  const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC | flags);
  if (file < 0) return errno;
  const int result = ::fsync(file) == 0 ? 0 : errno;
  ::close(file);
  return result;
}

// Returns the disk space that the entries below `directory` occupy.
inline uint64_t MeasureDirectoryBytes(const std::filesystem::path& directory) {
  uint64_t bytes = 0;
  std::error_code code;
  for (std::filesystem::recursive_directory_iterator at(directory, code), end; !code && at != end;
       at.increment(code)) {
    struct stat status = {};
    if (::lstat(at->path().c_str(), &status) == 0) bytes += static_cast<uint64_t>(status.st_blocks) * 512;
  }
  return bytes;
}

}  // namespace keyway::layout
