// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <string>
#include <vector>

#include "host/config/config.h"
#include "host/config/schema.h"
#include "keyway/owner.hpp"

namespace keyway {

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

inline RequiredAccess::RequiredAccess(const Config& config, const std::vector<Options>& options)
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

inline void RequiredAccess::AddListener(const std::string& url) {
  const size_t scheme_end = url.find("://");
  if (url.starts_with("unix") && scheme_end != std::string::npos) {
    directories_.push_back((std::filesystem::path(".") / url.substr(scheme_end + 3)).parent_path());
    return;
  }
  constexpr long kFirstUnprivilegedPort = 1024;
  const long port = std::strtol(url.c_str() + (url.rfind(':') + 1), nullptr, 10);
  has_privileged_port_ = has_privileged_port_ || (port > 0 && port < kFirstUnprivilegedPort);
}

inline bool RequiredAccess::IsGranted() const {
  return !has_privileged_port_ && std::ranges::all_of(files_, MayRead) &&
         std::ranges::all_of(directories_, MayWriteIn);
}

// A child process tries it, because the change of user cannot be undone.
inline bool RequiredAccess::IsGrantedToOwnerOf(const std::string& path) const {
  const pid_t child = ::fork();
  if (child == 0) ::_exit(BecomeOwnerOf(path).empty() && ::geteuid() != 0 && IsGranted() ? 0 : 1);
  int status = 1;
  return child > 0 && ::waitpid(child, &status, 0) == child && status == 0;
}

}  // namespace keyway
