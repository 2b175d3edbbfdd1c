// SPDX-License-Identifier: Apache-2.0
//
// Atomic and durable replacement of a small file.
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <string>
#include <string_view>

namespace keyway {

// Replaces `path` by a file of mode 0600 that holds `text`. After a crash, `path` has the old or the new contents.
// A symbolic link at `path` is replaced, not followed. Returns false and sets errno on failure.
inline bool ReplaceFile(const std::string& path, std::string_view text) {
  const auto sync_and_close = [](int fd, bool is_ok) {
    is_ok = is_ok && ::fsync(fd) == 0;
    const int number = errno;
    ::close(fd);
    errno = number;
    return is_ok;
  };
  const std::string fresh = path + ".new";
  ::unlink(fresh.c_str());
  const int file = ::open(fresh.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (file < 0) return false;
  while (!text.empty()) {
    const ssize_t count = ::write(file, text.data(), text.size());
    if (count < 0 && errno != EINTR) break;
    if (count > 0) text.remove_prefix(static_cast<size_t>(count));
  }
  if (!sync_and_close(file, text.empty()) || std::rename(fresh.c_str(), path.c_str()) != 0) return false;
  const size_t slash = path.rfind('/');
  const std::string parent = slash == std::string::npos ? "." : path.substr(0, slash + 1);
  const int directory = ::open(parent.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  return directory >= 0 && sync_and_close(directory, true);
}

}  // namespace keyway
