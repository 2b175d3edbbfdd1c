// SPDX-License-Identifier: Apache-2.0
//
// Whoever opens a store leaves files in it, and the node must be able to open them afterwards. And what root can read,
// the node perhaps cannot.
#pragma once

#include <dirent.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <pwd.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <string>
#include <vector>

#include "keyway/core_dumps.hpp"

namespace keyway {

// Run as root, this process takes on the user, the group and the other groups of the owner of `directory`, for
// good; run as somebody else, or if root is the owner, it stays what it is. While there is one thread.
// A root that may not change its user, as in a container without capabilities, also stays what it is.
// Returns an error text, empty if all went well.
inline std::string BecomeOwnerOf(const std::string& directory) {
  if (::geteuid() != 0) return "";
  struct stat status = {};
  if (::stat(directory.c_str(), &status) != 0) return directory + ": " + std::strerror(errno);
  if (status.st_uid == 0) return "";
  const KeepUndumpable undumpable;
  const passwd* const user = ::getpwuid(status.st_uid);  // NULL: an id without a name, as in a container.
  const int grouped =
      user == nullptr ? ::setgroups(1, &status.st_gid) : ::initgroups(user->pw_name, status.st_gid);
  if (grouped == 0 && ::setgid(status.st_gid) == 0 && ::setuid(status.st_uid) == 0) return "";
  if (errno == EPERM || errno == EINVAL) return "";
  return directory + " belongs to user " + std::to_string(status.st_uid) +
         ", but this process cannot switch from root to that user: " + std::strerror(errno);
}

// Makes the files that root creates from now on belong to the owner of `path`. The process keeps root's rights. The
// effect extends to new threads and ends with exec(). It does nothing if root may not change its user. Call it while
// there is one thread.
inline void CreateFilesAsOwnerOf(const std::string& path) {
  struct stat status = {};
  __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
  __user_cap_data_struct rights[_LINUX_CAPABILITY_U32S_3] = {};
  if (::geteuid() != 0 || ::stat(path.c_str(), &status) != 0 || status.st_uid == 0) return;
  if (::syscall(SYS_capget, &header, rights) != 0) return;
  // Without this capability, root would lose the access to its own files.
  if ((rights[0].effective & (1u << CAP_DAC_OVERRIDE)) == 0) return;
  const KeepUndumpable undumpable;
  // Root must stay in its own group. Otherwise Linux treats its next exec() as that of a set-group-ID program.
  std::vector<gid_t> groups(static_cast<size_t>(std::max(::getgroups(0, nullptr), 0)));
  groups.resize(static_cast<size_t>(std::max(::getgroups(static_cast<int>(groups.size()), groups.data()), 0)));
  groups.push_back(::getegid());
  if (::setgroups(groups.size(), groups.data()) == 0) ::setfsgid(status.st_gid);
  ::setfsuid(status.st_uid);  // This drops the capabilities that concern files.
  if (::syscall(SYS_capset, &header, rights) != 0) ::setfsuid(0);
}

// Returns whether any user could have created `entry` in `parent`. If both have one owner, as on a volume that forces
// its owner, the entry gives that user nothing new.
inline bool CouldBePlanted(const struct stat& entry, const struct stat& parent) {
  return (parent.st_mode & S_IWOTH) != 0 && entry.st_uid != parent.st_uid;
}

inline bool HasEntryBesideLock(const std::string& directory) {
  DIR* const stream = ::opendir(directory.c_str());
  if (stream == nullptr) return false;
  bool is_found = false;
  while (const dirent* entry = is_found ? nullptr : ::readdir(stream)) {
    is_found = entry->d_name[0] != '.' && std::strcmp(entry->d_name, "LOCK") != 0;
  }
  ::closedir(stream);
  return is_found;
}

// Says whose data a node is about to open.
struct DataOwner {
  std::string path;          // It belongs to that user. Empty if the user is root or unknown.
  bool is_doubtful = false;  // There is no data yet, and any user could have created `path`.
};

// `plugin_dirs` are the directories of the store and the log. Their lock files show who has run the node, even on a
// volume of root. Without any data, the directories decide.
inline DataOwner FindDataOwner(const std::string& data_dir, std::vector<std::string> plugin_dirs) {
  struct stat status = {};
  for (const std::string& dir : plugin_dirs) {
    const std::string lock = dir + "/LOCK";
    if (::lstat(lock.c_str(), &status) != 0 || !S_ISREG(status.st_mode)) continue;
    if (status.st_uid == 0) return {};
    if (HasEntryBesideLock(dir)) return {lock, false};
  }
  plugin_dirs.insert(plugin_dirs.begin(), data_dir);
  for (const std::string& dir : plugin_dirs) {
    if (::stat(dir.c_str(), &status) != 0 || status.st_uid == 0) continue;
    struct stat parent = {};
    return {dir, ::stat((dir + "/..").c_str(), &parent) == 0 && CouldBePlanted(status, parent)};
  }
  return {};
}

// For root: whether the owner of `directory` can read `file`. While there is one thread.
inline bool OwnerCanRead(const std::string& directory, const std::string& file) {
  struct stat status = {};
  if (::geteuid() != 0 || ::stat(directory.c_str(), &status) != 0) return false;
  const KeepUndumpable undumpable;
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
