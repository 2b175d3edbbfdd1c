// SPDX-License-Identifier: Apache-2.0
//
// Whoever opens a store leaves files in it, and the node must be able to open them afterwards. And what root can read,
// the node perhaps cannot.
#pragma once

#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <string>

namespace keyway {

// Run as root, this process takes on the user, the group and the other groups of the owner of `directory`, for
// good; run as somebody else, or if root is the owner, it stays what it is. While there is one thread.
// Returns an error text, empty if all went well.
inline std::string BecomeOwnerOf(const std::string& directory) {
  if (::geteuid() != 0) return "";
  struct stat status = {};
  if (::stat(directory.c_str(), &status) != 0) return directory + ": " + std::strerror(errno);
  if (status.st_uid == 0) return "";
  const passwd* const user = ::getpwuid(status.st_uid);  // NULL: an id without a name, as in a container.
  const int grouped =
      user == nullptr ? ::setgroups(1, &status.st_gid) : ::initgroups(user->pw_name, status.st_gid);
  if (grouped == 0 && ::setgid(status.st_gid) == 0 && ::setuid(status.st_uid) == 0) return "";
  return directory + " belongs to user " + std::to_string(status.st_uid) +
         ", but this process cannot switch from root to that user: " + std::strerror(errno);
}

// For root: whether the owner of `directory` can read `file`. While there is one thread.
inline bool OwnerCanRead(const std::string& directory, const std::string& file) {
  struct stat status = {};
  if (::geteuid() != 0 || ::stat(directory.c_str(), &status) != 0) return false;
  const gid_t group = ::getegid();
  int opened = -1;
  if (::setegid(status.st_gid) == 0 && ::seteuid(status.st_uid) == 0) {
    opened = ::open(file.c_str(), O_RDONLY | O_CLOEXEC);
  }
  const bool is_root_again = ::seteuid(0) == 0 && ::setegid(group) == 0;
  if (opened >= 0) ::close(opened);
  return opened >= 0 && is_root_again;
}

}  // namespace keyway
