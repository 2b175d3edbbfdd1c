// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <filesystem>
#include <string_view>
#include <vector>

#include "keyway/entry_names.hpp"

namespace keyway::layout {

class OpenFile {
 public:
  OpenFile(const std::filesystem::path& path, int flags)
      : file_(::open(path.c_str(), flags | O_CLOEXEC, 0600)) {}
  ~OpenFile() {
    if (file_ >= 0) ::close(file_);
  }
  OpenFile(const OpenFile&) = delete;
  OpenFile& operator=(const OpenFile&) = delete;
  int get() const { return file_; }  // It is negative if open() failed.

 private:
  const int file_;
};

// Returns false and sets errno on failure.
inline bool WriteAll(int file, std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t count = ::write(file, bytes.data(), bytes.size());
    if (count < 0 && errno != EINTR) return false;
    if (count > 0) bytes.remove_prefix(static_cast<size_t>(count));
  }
  return true;
}

// Calls fsync() on a file or a directory. `flags` are added to those of open(). Returns 0 or an errno.
inline int SyncPath(const std::filesystem::path& path, int flags) {
  const OpenFile file(path, O_RDONLY | flags);
  return file.get() >= 0 && ::fsync(file.get()) == 0 ? 0 : errno;
}

// Returns the entries whose names start with `prefix`. An error ends the list. A missing directory is no error.
inline std::vector<std::filesystem::path> ListEntries(const std::filesystem::path& directory,
                                                      std::string_view prefix = "",
                                                      std::error_code* maybe_code = nullptr) {
  std::vector<std::filesystem::path> entries;
  std::error_code code;
  for (std::filesystem::directory_iterator at(directory, code), end; !code && at != end; at.increment(code)) {
    if (at->path().filename().string().starts_with(prefix)) entries.push_back(at->path());
  }
  if (maybe_code != nullptr)
    *maybe_code = code == std::errc::no_such_file_or_directory ? std::error_code() : code;
  return entries;
}

// Leaves out the entries of the volume, such as lost+found, and the data of removed members.
inline std::vector<std::filesystem::path> ListPluginEntries(const std::filesystem::path& directory,
                                                            std::error_code* maybe_code) {
  std::vector<std::filesystem::path> entries = ListEntries(directory, "", maybe_code);
  std::erase_if(entries, [](const std::filesystem::path& entry) {
    return IsVolumeEntry(entry.filename().native()) || IsSetAsideName(entry.filename().native());
  });
  return entries;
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
