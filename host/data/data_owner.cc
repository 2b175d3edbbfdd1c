// SPDX-License-Identifier: Apache-2.0
#include "host/data/data_owner.h"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <format>
#include <string>
#include <vector>

#include "host/common/etcd_layout.h"
#include "host/common/file_status.h"
#include "host/data/directory_files.h"
#include "keyway/owner.hpp"
#include "layout/disk_files.h"

namespace keyway {
namespace {

// The files, directories and ports that a configuration names. It decides whether a node that root starts can give up
// root's rights. Options are recognized by their conventional names: `*_file`, `dir`, `to` and `listen*`.
class RequiredAccess {
 public:
  // `options[i]` belongs to `config.plugins[i]`.
  RequiredAccess(const Config& config, const std::vector<Options>& options);

  // Returns whether the owner of `path` has all of this access. Only root may call it, while there is one thread.
  bool IsGrantedToOwnerOf(const std::string& path) const;

 private:
  // A missing file is not a matter of rights.
  static bool MayRead(const std::string& file) {
    return ::access(file.c_str(), R_OK) == 0 || errno != EACCES;
  }

  // A missing directory is created in its nearest parent that exists.
  static bool MayWriteIn(const std::string& directory) {
    std::error_code code;
    for (std::filesystem::path at = std::filesystem::absolute(directory, code); !code;
         at = at.parent_path()) {
      if (::access(at.c_str(), W_OK | X_OK) == 0) return true;
      if (errno != ENOENT || !at.has_relative_path()) return errno != EACCES;
    }
    return true;
  }

  void AddListener(const std::string& url);
  bool IsGranted() const;

  std::vector<std::string> files_, directories_;
  bool has_privileged_port_ = false;
};

RequiredAccess::RequiredAccess(const Config& config, const std::vector<Options>& options)
    : files_{config.policy.start.root_password_file}, directories_{config.data_dir} {
  if (config.encryption) files_.push_back(config.encryption->key_file);
  for (const std::string& url : config.listen_peer_urls) AddListener(url);
  for (const Options& section : options) {
    for (const Option& option : section.list) {
      for (const std::string& value : option.values) {
        if (option.key.ends_with("_file")) files_.push_back(value);
        if (option.key.starts_with("listen")) AddListener(value);
        const bool is_directory = option.key == "dir" || option.key == "to";
        if (is_directory && !value.empty() && value.find("://") == std::string::npos) {
          directories_.push_back(value);
        }
      }
    }
  }
}

void RequiredAccess::AddListener(const std::string& url) {
  const size_t scheme_end = url.find("://");
  if (url.starts_with("unix") && scheme_end != std::string::npos) {
    directories_.push_back((std::filesystem::path(".") / url.substr(scheme_end + 3)).parent_path());
    return;
  }
  constexpr long kFirstUnprivilegedPort = 1024;
  const long port = std::strtol(url.c_str() + (url.rfind(':') + 1), nullptr, 10);
  has_privileged_port_ = has_privileged_port_ || (port > 0 && port < kFirstUnprivilegedPort);
}

bool RequiredAccess::IsGranted() const {
  return !has_privileged_port_ && std::ranges::all_of(files_, MayRead) &&
         std::ranges::all_of(directories_, MayWriteIn);
}

// A child process tries it, because the change of user cannot be undone.
bool RequiredAccess::IsGrantedToOwnerOf(const std::string& path) const {
  const pid_t child = ::fork();
  if (child == 0) ::_exit(BecomeOwnerOf(path).empty() && ::geteuid() != 0 && IsGranted() ? 0 : 1);
  int status = 1;
  return child > 0 && ::waitpid(child, &status, 0) == child && status == 0;
}

// Another link than Keyway's own counts too, because its owner could use it to redirect the node.
bool HasFilesOfRoot(const std::string& directory) {
  return std::ranges::any_of(layout::ListEntries(directory), [](const std::filesystem::path& entry) {
    struct stat status = {};
    if (entry.filename() == "lost+found" || IsLinkIntoMember(entry) || ::lstat(entry.c_str(), &status) != 0)
      return false;
    return status.st_uid == 0 || S_ISLNK(status.st_mode);
  });
}

absl::Status CheckNotLockedOutByRoot(const std::string& path, int access) {
  struct stat status = {};
  if (::stat(path.c_str(), &status) != 0 || status.st_uid != 0) return absl::OkStatus();
  // Old seccomp profiles refuse the check itself with EPERM.
  if (::faccessat(AT_FDCWD, path.c_str(), access, AT_EACCESS) == 0 || errno == EPERM) return absl::OkStatus();
  return absl::PermissionDeniedError(
      std::format("{0} belongs to root, and this user cannot write to it. Root may have run keywayd here. "
                  "Run as root: chown -R {1} {0}",
                  path, ::geteuid()));
}

}  // namespace

absl::Status BecomeOwnerOfPath(const std::string& path) {
  const std::string fault = BecomeOwnerOf(path);
  return fault.empty() ? absl::OkStatus() : absl::PermissionDeniedError(fault);
}

absl::Status ActAsDataOwner(const Config& config, const std::vector<Options>& options) {
  std::vector<std::string> paths;
  for (const PluginDirectory& directory : ListPluginDirectories(config, options))
    paths.push_back(directory.path);
  if (::geteuid() != 0) {
    absl::Status status;
    for (const std::string& path : paths) status.Update(CheckNotLockedOutByRoot(path, R_OK | W_OK | X_OK));
    for (const std::string& path : {config.data_dir, config.member_dir()})
      status.Update(CheckNotLockedOutByRoot(path, X_OK));
    return status;
  }
  const DataOwner owner = FindDataOwner(config.data_dir, paths);
  if (!owner.path.empty() && !HasFilesOfRoot(config.data_dir) && !HasFilesOfRoot(config.member_dir())) {
    if (owner.is_doubtful) {
      return absl::PermissionDeniedError(
          owner.path +
          " belongs to another user, who would get the data, and any user could have created it there. Run "
          "keywayd as that user, or chown the directory to root");
    }
    if (RequiredAccess(config, options).IsGrantedToOwnerOf(owner.path)) return BecomeOwnerOfPath(owner.path);
  }
  if (!owner.path.empty() && !owner.is_doubtful) CreateFilesAsOwnerOf(owner.path);
  // The plugins check their own directories. This file's contents are sent to other machines.
  return CheckNoForeignLinks(config.member_dir() + "/cluster-token");
}

}  // namespace keyway
