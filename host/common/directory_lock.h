// SPDX-License-Identifier: Apache-2.0
//
// The lock that a member and every offline command take before they look at the member's files. It lies on the directories
// themselves, so it needs no file, and stays while their entries are replaced.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"

namespace keyway {

class DirectoryLock {
 public:
  // `inherited` are the descriptors of the program that this process was before exec().
  explicit DirectoryLock(std::vector<int> inherited = {}) : descriptors_(std::move(inherited)) {}
  ~DirectoryLock() { Release(); }
  DirectoryLock(const DirectoryLock&) = delete;
  DirectoryLock& operator=(const DirectoryLock&) = delete;

  // Adds a directory. It does nothing if that is missing or unreadable.
  absl::Status Add(const std::string& directory);
  // Returns false if a path now leads to another directory than the one that was locked, as after a mount.
  [[nodiscard]] bool IsIntact() const;
  // Returns the descriptors, which then stay open across exec().
  [[nodiscard]] std::vector<int> PassOn() const;
  void Release();

 private:
  [[nodiscard]] bool Holds(const std::string& directory) const;

  std::vector<int> descriptors_;
  std::vector<std::string> paths_;
};

// Fails if a plugin holds the file LOCK in its directory. That also reveals a process on another machine.
absl::Status CheckPluginIsClosed(const std::string& directory);

}  // namespace keyway
