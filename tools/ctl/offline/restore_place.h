// SPDX-License-Identifier: Apache-2.0
//
// Prepares the directories into which a restore writes.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "offline/restore.h"

namespace keyway::ctl {

struct MemberDirectories {
  std::filesystem::path data;
  std::filesystem::path store, log;  // Each is empty if its plugin has no option `dir`.
};

// The owner of `path` gets all that the backup has. Returns an error text.
std::string CheckOwnerIsIntended(const std::filesystem::path& path);

absl::StatusOr<MemberDirectories> FindMemberDirectories(const RestoreFlags& flags);

// Makes this process the user who has to own the store. The threads for the checksum and the progress may be running, but
// they create no files. Returns an error text.
std::string TakePlace(std::filesystem::path store, const MemberDirectories& directories,
                      const RestoreFlags& flags);

// Moves a stopped member's store and log into subdirectories that it ignores, and returns their paths.
absl::StatusOr<std::vector<std::string>> SetDataAside(const MemberDirectories& directories);

// Deletes the downloads that an interrupted restore has left in the store's directory.
void DeleteAbandonedDownloads(const std::filesystem::path& store);

// Tells the operator where the earlier data is. A restore has just moved it to `kept`, which may be empty.
void ReportKeptData(const MemberDirectories& directories, const std::vector<std::string>& kept);

}  // namespace keyway::ctl
