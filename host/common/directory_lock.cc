// SPDX-License-Identifier: Apache-2.0
#include "host/common/directory_lock.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "host/common/file_status.h"
#include "layout/disk_files.h"

namespace keyway {
namespace {

absl::Status ExplainLocked(const std::string& path) {
  return absl::FailedPreconditionError(
      path +
      ": locked: another process uses this directory. If the member is running, stop the member first. If a "
      "command is running, wait for its end");
}

bool IsOpenedPath(int descriptor, const std::string& path) {
  struct stat opened = {}, named = {};
  return ::fstat(descriptor, &opened) == 0 && ::stat(path.c_str(), &named) == 0 &&
         opened.st_dev == named.st_dev && opened.st_ino == named.st_ino;
}

}  // namespace

bool DirectoryLock::Holds(const std::string& directory) const {
  return std::ranges::any_of(descriptors_,
                             [&](int descriptor) { return IsOpenedPath(descriptor, directory); });
}

bool DirectoryLock::IsIntact() const {
  return std::ranges::all_of(paths_, [this](const std::string& path) { return Holds(path); });
}

// A directory takes only shared record locks, so each process takes one and then looks for another. Unlike flock(), this does
// not conflict with scripts or with the rotation of logs.
absl::Status DirectoryLock::Add(const std::string& directory) {
  if (Holds(directory)) {
    paths_.push_back(directory);
    return absl::OkStatus();
  }
  const int descriptor = ::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (descriptor < 0) {
    const bool is_absent = errno == ENOENT || errno == ENOTDIR || errno == EACCES || errno == ELOOP;
    return MakeFileStatus(is_absent ? 0 : errno, "open", directory);
  }
  struct flock own = {.l_type = F_RDLCK}, other = {.l_type = F_WRLCK};
  // On a file system without these locks, only those of the plugins remain.
  const bool is_shared = ::fcntl(descriptor, F_OFD_SETLK, &own) == 0 &&
                         ::fcntl(descriptor, F_OFD_GETLK, &other) == 0 && other.l_type != F_UNLCK;
  // A failed command removes the directory that it has created.
  if (is_shared || !IsOpenedPath(descriptor, directory)) {
    ::close(descriptor);
    return ExplainLocked(directory);
  }
  descriptors_.push_back(descriptor);
  paths_.push_back(directory);
  return absl::OkStatus();
}

std::vector<int> DirectoryLock::PassOn() const {
  for (const int descriptor : descriptors_) ::fcntl(descriptor, F_SETFD, 0);
  return descriptors_;
}

void DirectoryLock::Release() {
  for (const int descriptor : std::exchange(descriptors_, {})) ::close(descriptor);
}

absl::Status CheckPluginIsClosed(const std::string& directory) {
  const std::string path = directory + "/" + entry_names::kLock;
  const layout::OpenFile file(path, O_RDONLY | O_NONBLOCK | O_NOFOLLOW);
  const bool is_locked =
      file.get() >= 0 && ::flock(file.get(), LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
  return is_locked ? ExplainLocked(path) : absl::OkStatus();
}

}  // namespace keyway
