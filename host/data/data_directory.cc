// SPDX-License-Identifier: Apache-2.0
#include "host/data/data_directory.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string_view>

#include "absl/strings/str_cat.h"
#include "keyway/owner.hpp"
#include "keyway/trust.hpp"
#include "layout/disk_files.h"

namespace keyway {
namespace {

constexpr std::string_view kEtcdGuardName = "/proxy";
constexpr std::string_view kEtcdGuardText =
    "This is a Keyway data directory. etcd refuses to start on a directory that contains a file named\n"
    "\"proxy\". Without this file, etcd would start here with an empty store.\n"
    "To move the data to etcd, run `keywayctl export`, then `etcdutl snapshot restore`.\n";

bool IsMissing(const std::string& path) {
  struct stat status = {};
  return ::lstat(path.c_str(), &status) != 0 && errno == ENOENT;
}

// Returns whether `path` can only name something new. "missing/../data" is missing too, but it names the existing
// directory "data" as soon as a plugin has created "missing".
bool IsNewPath(const std::string& path) {
  std::filesystem::path prefix;
  bool is_missing = false;
  for (const std::filesystem::path& part : std::filesystem::path(path)) {
    if (is_missing && part == "..") return false;
    prefix /= part;
    is_missing = is_missing || IsMissing(prefix);
  }
  return is_missing;
}

}  // namespace

DataDirectory::DataDirectory(const Config& config, const std::vector<Options>& options)
    : path_(config.data_dir),
      required_(config, options),
      existed_(!IsNewPath(path_)),
      had_guard_(!IsNewPath(path_ + std::string(kEtcdGuardName))) {
  for (size_t i = 0; i < options.size(); ++i) {
    if (config.plugins[i].kind != "storage" && config.plugins[i].kind != "log") continue;
    const bool has_directory = options[i].Find("dir") != nullptr && !options[i].Text("dir").empty();
    if (has_directory) plugin_paths_.push_back(options[i].Text("dir"));
    is_first_start_ = is_first_start_ && has_directory && IsNewPath(plugin_paths_.back());
  }
}

// A link counts too, because its owner could use it to redirect the node.
bool DataDirectory::HasFilesOfRoot() const {
  for (const std::filesystem::path& entry : layout::ListEntries(path_)) {
    struct stat status = {};
    if (entry.filename() == "lost+found" || ::lstat(entry.c_str(), &status) != 0) continue;
    if (status.st_uid == 0 || S_ISLNK(status.st_mode)) return true;
  }
  return false;
}

std::string DataDirectory::CheckAccess() const {
  struct stat status = {};
  std::vector<std::string> paths = plugin_paths_;
  paths.push_back(path_);
  for (const std::string& path : paths) {
    if (::stat(path.c_str(), &status) != 0 || status.st_uid != 0) continue;
    const int needed = &path == &paths.back() ? X_OK : R_OK | W_OK | X_OK;
    if (::faccessat(AT_FDCWD, path.c_str(), needed, AT_EACCESS) == 0) continue;
    return absl::StrCat(path,
                        " belongs to root, and this user cannot write to it. Root may have run keywayd here. "
                        "Run as root: chown -R ",
                        ::geteuid(), " ", path);
  }
  return "";
}

std::string DataDirectory::ActAsOwner() const {
  if (::geteuid() != 0) return CheckAccess();
  const DataOwner owner = FindDataOwner(path_, plugin_paths_);
  if (!owner.path.empty() && !HasFilesOfRoot()) {
    if (owner.is_doubtful) {
      return owner.path +
             " belongs to another user, who would get the data, and any user could have created it there. "
             "Run "
             "keywayd as that user, or chown the directory to root";
    }
    if (required_.IsGrantedToOwnerOf(owner.path)) return BecomeOwnerOf(owner.path);
  }
  if (!owner.path.empty() && !owner.is_doubtful) CreateFilesAsOwnerOf(owner.path);
  // The plugins check their own directories. This file's contents are sent to other machines.
  return FaultOfLinks(path_ + "/cluster-token");
}

std::string DataDirectory::WriteEtcdGuard() const {
  const std::string path = path_ + std::string(kEtcdGuardName);
  const layout::OpenFile file(path, O_WRONLY | O_CREAT | O_EXCL);
  if (file.get() < 0) return errno == EEXIST || errno == ENOENT ? "" : path + ": " + std::strerror(errno);
  // The name alone stops etcd, so the text may be lost on a full disk.
  layout::WriteAll(file.get(), kEtcdGuardText);
  return "";
}

void DataDirectory::UndoFirstStart() const {
  if (!is_first_start_) return;
  // The start may have failed because another process took these directories first.
  std::vector<int> locks;
  bool is_unused = true;
  for (const std::string& path : plugin_paths_) {
    const int lock = ::open((path + "/LOCK").c_str(), O_RDONLY | O_CLOEXEC);
    if (lock < 0) continue;
    locks.push_back(lock);
    // NFS refuses an exclusive lock on a file that is open for reading. A shared one also excludes a running plugin.
    is_unused = is_unused && (::flock(lock, LOCK_EX | LOCK_NB) == 0 ||
                              (errno == EBADF && ::flock(lock, LOCK_SH | LOCK_NB) == 0));
  }
  if (is_unused) {
    std::error_code ignored;
    for (const std::string& path : plugin_paths_) std::filesystem::remove_all(path, ignored);
    if (!had_guard_) ::unlink((path_ + std::string(kEtcdGuardName)).c_str());
    if (!existed_) ::rmdir(path_.c_str());
  }
  for (const int lock : locks) ::close(lock);
}

}  // namespace keyway
