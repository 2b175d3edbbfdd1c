// SPDX-License-Identifier: Apache-2.0
#include "offline/restore_place.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <string_view>

#include "host/common/directory_swap.h"
#include "host/common/member_summary.h"
#include "keyway/directory.hpp"
#include "keyway/owner.hpp"
#include "keyway/trust.hpp"
#include "layout/disk_files.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

// Returns 0 for a path that does not exist.
uid_t FindOwnerId(const fs::path& path) {
  struct stat status = {};
  return ::stat(path.c_str(), &status) == 0 ? status.st_uid : 0;
}

bool IsWritableOnlyByRoot(const struct stat& status) {
  return status.st_uid == 0 && (status.st_mode & 022) == 0;
}

// Gives the owner of `model` the first missing directory of a path, if that user cannot create it. Returns an error text.
std::string CreateForOwnerOf(const fs::path& model, const fs::path& directory,
                             const std::string& config_file) {
  std::error_code code;
  struct stat owner = {}, parent = {}, config = {};
  if (directory.empty() || fs::exists(fs::symlink_status(directory, code))) return "";
  if (::stat(model.c_str(), &owner) != 0 || owner.st_uid == 0) return "";
  fs::path path = (fs::absolute(directory, code) / "x").parent_path();
  while (path.has_relative_path() && !fs::exists(path.parent_path(), code)) path = path.parent_path();
  const layout::OpenFile above(path.parent_path(), O_RDONLY | O_DIRECTORY);
  if (::fstat(above.get(), &parent) != 0 || !IsWritableOnlyByRoot(parent)) return "";
  if (std::string fault = FaultOfLinks(path); !fault.empty()) return fault;
  const auto explain = [&](const std::string& cause) {
    return "cannot create " + path.string() + " for the data's owner: " + cause +
           ". Create it with: install -d -m 700 -o " + std::to_string(owner.st_uid) + " " + path.string();
  };
  // A user who chooses the path could otherwise get a directory anywhere.
  if (!config_file.empty() && (::stat(config_file.c_str(), &config) != 0 || !IsWritableOnlyByRoot(config)))
    return explain("users other than root can edit " + config_file);
  const std::string name = path.filename();
  const bool is_created =
      ::mkdirat(above.get(), name.c_str(), 0700) == 0 &&
      ::fchownat(above.get(), name.c_str(), owner.st_uid, owner.st_gid, AT_SYMLINK_NOFOLLOW) == 0 &&
      ::fsync(above.get()) == 0;
  return is_created ? "" : explain(std::strerror(errno));
}

}  // namespace

std::string CheckOwnerIsIntended(const fs::path& path) {
  struct stat parent = {};
  return WalkPath(path, [&](const std::string& place, const struct stat& info) {
    if (::geteuid() == 0 && CouldBePlanted(info, parent) && !IsTrusted(info.st_uid)) {
      return place + " belongs to user " + std::to_string(info.st_uid) +
             ", who would get the data, and any user could have created it there. Restore as that user, or "
             "choose another directory";
    }
    if (!S_ISLNK(info.st_mode)) parent = info;
    return std::string();
  });
}

absl::StatusOr<MemberDirectories> FindMemberDirectories(const RestoreFlags& flags) {
  if (!flags.config_file.empty()) {
    const auto member = ReadMemberSummary(flags.config_file, flags.data_directory);
    if (!member.ok()) return member.status();
    return MemberDirectories{member->data_dir, member->store_dir, member->log_dir};
  }
  std::string store, log;
  std::string error = CheckPlaceFlags(flags);
  if (error.empty()) error = StorePath(flags, &store);
  if (error.empty()) error = FindLogPath(flags, &log);
  if (!error.empty()) return absl::FailedPreconditionError(error);
  return MemberDirectories{flags.data_directory, store, log};
}

std::string TakePlace(fs::path store, const MemberDirectories& directories, const RestoreFlags& flags) {
  std::error_code code;
  const fs::path data_directory = store.parent_path();
  for (store = fs::absolute(store, code); !fs::exists(store, code) && store.has_relative_path();) {
    store = store.parent_path();
  }
  std::string fault = CheckOwnerIsIntended(store);
  if (!fault.empty() || ::geteuid() != 0) return fault;
  // A store that is still to be created on a disk of root belongs to the owner of the data directory.
  if (!fs::exists(directories.store, code) && FindOwnerId(store) == 0 && FindOwnerId(directories.data) != 0) {
    store = fs::absolute(directories.data, code);
    if (fault = CheckOwnerIsIntended(store); !fault.empty()) return fault;
  }
  for (const fs::path& directory : {directories.store, directories.log}) {
    if (fault = CreateForOwnerOf(store, directory, flags.config_file); !fault.empty()) return fault;
  }
  std::vector<std::string> needed = {store};
  if (!flags.config_file.empty()) {
    const auto member = ReadMemberSummary(flags.config_file, flags.data_directory);
    if (!member.ok()) return MessageOf(member.status());
    needed.push_back(flags.config_file);
    needed.insert(needed.end(), member->needed_files.begin(), member->needed_files.end());
  }
  const bool needs_root =
      !std::ranges::all_of(needed, [&](const std::string& file) { return OwnerCanRead(store, file); });
  if (!needs_root) return BecomeOwnerOf(store);
  if (std::string link_fault = FaultOfLinks(data_directory / "member"); !link_fault.empty())
    return link_fault;
  CreateFilesAsOwnerOf(store);
  // keywayd acts as this directory's owner. It reports a missing directory, but cannot see a failed fsync.
  if (MakeDirectories(data_directory) != EIO) return "";
  return "cannot create " + data_directory.string() + ": " + std::strerror(EIO);
}

absl::StatusOr<std::vector<std::string>> SetDataAside(const MemberDirectories& directories) {
  const auto& [data, store, log] = directories;
  if (store.empty() || log.empty()) {
    return absl::FailedPreconditionError(
        "the [storage] or [log] plugin has no option `dir`, so its data cannot be set aside");
  }
  DirectorySwap swap({{"storage", store, ""}, {"log", log, ""}}, data);
  absl::Status status = swap.CleanUp();
  if (!status.ok()) return status;
  std::error_code store_code, log_code;
  const bool is_empty = layout::ListPluginEntries(store, &store_code).empty() &&
                        layout::ListPluginEntries(log, &log_code).empty() && !store_code && !log_code;
  if (is_empty) return std::vector<std::string>();
  status = swap.LockOldFiles();
  if (status.ok()) status = swap.Begin({});
  if (status.ok()) {
    status = swap.Commit(
        {.command = "keywayctl migrate restart", .keeps_old_files = true, .takes_all_files = true});
  }
  if (!status.ok()) return status;
  return swap.ListKeptPaths();
}

void DeleteAbandonedDownloads(const fs::path& store) {
  constexpr std::string_view kPrefix = "keyway-backup-",
                             kRandomPart = "XXXXXX";  // See TemporaryFile::Make().
  for (const fs::path& file : layout::ListEntries(store, kPrefix)) {
    if (file.filename().string().size() == kPrefix.size() + kRandomPart.size()) ::unlink(file.c_str());
  }
}

void ReportKeptData(const MemberDirectories& directories, const std::vector<std::string>& kept) {
  std::vector<std::string> older;
  for (const fs::path& directory : {directories.store, directories.log}) {
    for (const fs::path& path : ListKeptDirectories(directory)) {
      if (kept.empty() || path.filename() != fs::path(kept.front()).filename()) older.push_back(path);
    }
  }
  if (!kept.empty()) {
    std::fprintf(stderr, "Note: the data that this run has replaced is now in %s.%s\n",
                 doctor::Joined(kept, " and ").c_str(),
                 older.empty() ? " It may be the only copy of the writes that the backup lacks." : "");
  }
  if (older.empty()) return;
  std::fprintf(
      stderr,
      "Note: data that was set aside before is in %s. If you have repeated the restore, the writes that "
      "the backup lacks are there. Each removed-N directory may be the only copy of some writes.\n",
      doctor::Joined(older, ", ").c_str());
}

}  // namespace keyway::ctl
