// SPDX-License-Identifier: Apache-2.0
//
// Prepares the directories into which a restore writes.
#pragma once

#include <filesystem>
#include <functional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "offline/restore.h"

namespace keyway::ctl {

struct MemberDirectories {
  std::filesystem::path data;
  std::filesystem::path store, log;  // Each is empty if its plugin has no option `dir`.
};

absl::StatusOr<MemberDirectories> FindMemberDirectories(const RestoreFlags& flags);

// Makes this process the user who has to own the store. The threads for the checksum and the progress may be running, but
// they create no files. Returns an error text.
std::string TakePlace(std::filesystem::path store, const MemberDirectories& directories,
                      const RestoreFlags& flags);

// Moves a stopped member's store and log into subdirectories that it ignores, and returns their paths.
absl::StatusOr<std::vector<std::string>> SetDataAside(const MemberDirectories& directories);

// Returns whether `keywayd --check-config` can read the member's key and plugins as a restore does. It would drain a pipe, and
// it acts as the data's owner even if the restore stays root.
bool CanCheckBeforeRestore(const RestoreFlags& flags);

// Does the work of --replace: sets the data aside, prints where it is, and calls `restore`. If that fails, this function deletes
// what it wrote and puts the earlier data back. `restore` must leave no process behind. Both return an error text.
std::string ReplaceMemberData(const MemberDirectories& directories, const RestoreFlags& flags,
                              const std::function<std::string()>& restore);

}  // namespace keyway::ctl
