// SPDX-License-Identifier: Apache-2.0
#include "offline/restore_place.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstring>

#include "host/common/generated_cluster.h"
#include "host/common/member_summary.h"
#include "keyway/directory.hpp"
#include "keyway/entry_names.hpp"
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

// The owner of `path` gets all that the backup has. Returns an error text.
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

bool IsDirectoryInUse(const fs::path& directory) {
  const layout::OpenFile file(directory / entry_names::kLock, O_RDONLY | O_NOFOLLOW);
  return file.get() < 0 ? errno != ENOENT : ::flock(file.get(), LOCK_SH | LOCK_NB) != 0;
}

// Durably moves a plugin's files into the subdirectory `name`.
std::error_code MoveIntoSubdirectory(const fs::path& directory, const std::string& name) {
  std::error_code code;
  const std::vector<fs::path> entries = layout::ListPluginEntries(directory, &code);
  if (!code) fs::create_directory(directory / name, directory, code);
  for (const fs::path& entry : entries) {
    if (!code) fs::rename(entry, directory / name / entry.filename(), code);
  }
  for (const fs::path& changed : {directory / name, directory}) {
    if (!code) code.assign(layout::SyncPath(changed, O_DIRECTORY), std::generic_category());
  }
  return code;
}

// Undoes MoveIntoSubdirectory(), even an incomplete one.
std::error_code MoveOutOfSubdirectory(const fs::path& subdirectory) {
  std::error_code code;
  const fs::path directory = subdirectory.parent_path();
  for (const fs::path& entry : layout::ListEntries(subdirectory, "", &code)) {
    if (!code) fs::rename(entry, directory / entry.filename(), code);
  }
  if (!code) fs::remove(subdirectory, code);
  if (!code) code.assign(layout::SyncPath(directory, O_DIRECTORY), std::generic_category());
  return code;
}

// Moves the earlier data out of the subdirectories `kept`. Returns the sentences that tell the operator where it is.
std::string PutDataBack(std::vector<std::string> kept) {
  for (; !kept.empty(); kept.pop_back()) {
    if (const std::error_code code = MoveOutOfSubdirectory(kept.back())) {
      return "The earlier data could not be put back: " + code.message() +
             ". Before you start the member, move the files in " + doctor::Joined(kept, " and ") +
             " up one level. The files that are already there belong to the same data";
    }
  }
  return "The earlier data is back in place";
}

// Deletes what a failed restore wrote. All earlier files must have been set aside. Returns an error text.
std::string DeleteFailedRestore(const MemberDirectories& directories) {
  if (IsDirectoryInUse(directories.store) || IsDirectoryInUse(directories.log))
    return "another process uses the directories";
  for (const fs::path& directory : {directories.store, directories.log}) {
    std::error_code code;
    for (const fs::path& entry : layout::ListPluginEntries(directory, &code)) {
      if (!code) fs::remove_all(entry, code);
    }
    if (code) return "cannot clear " + directory.string() + ": " + code.message();
  }
  return "";
}

// Returns an error text. A missing file is no error.
std::string RenameIfPresent(const std::string& from, const std::string& to) {
  if (::rename(from.c_str(), to.c_str()) == 0 || errno == ENOENT) return "";
  const std::string cause = std::strerror(errno);
  return "cannot rename " + from + " to " + to + ": " + cause;
}

}  // namespace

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
  if (IsDirectoryInUse(store) || IsDirectoryInUse(log)) {
    return absl::FailedPreconditionError(
        "the member that uses " + store.string() +
        " is running, or its files are not readable. Stop all members of the "
        "cluster first. Nothing was changed");
  }
  std::string name;
  std::error_code code;
  for (int number = 1; name.empty() || fs::exists(store / name, code) || fs::exists(log / name, code);
       ++number)
    name = std::string(entry_names::kSetAsidePrefix) + std::to_string(number);
  std::vector<std::string> kept;
  for (const fs::path& directory : {log, store}) {
    // A directory that cannot be listed must not count as empty, because a failed restore clears it.
    if (layout::ListPluginEntries(directory, &code).empty() && !code) continue;
    code = MoveIntoSubdirectory(directory, name);
    if (std::error_code ignored; !code || fs::exists(directory / name, ignored))
      kept.push_back(directory / name);
    if (code) {
      return absl::FailedPreconditionError("cannot move the files in " + directory.string() + ": " +
                                           code.message() + ". " + PutDataBack(kept));
    }
  }
  return kept;
}

bool CanCheckBeforeRestore(const RestoreFlags& flags) {
  if (flags.config_file.empty()) return false;
  const auto member = ReadMemberSummary(flags.config_file, flags.data_directory);
  return !member.ok() || std::ranges::all_of(member->needed_files, [&](const std::string& file) {
    std::error_code code;
    if (!fs::exists(file, code)) return true;
    return !fs::is_other(file, code) && (::geteuid() != 0 || OwnerCanRead(member->data_dir, file));
  });
}

std::string ReplaceMemberData(const MemberDirectories& directories, const RestoreFlags& flags,
                              const std::function<std::string()>& restore) {
  const absl::StatusOr<std::vector<std::string>> kept = SetDataAside(directories);
  if (!kept.ok()) return MessageOf(kept.status());
  if (kept->empty()) return restore();
  std::fprintf(
      stderr,
      "Note: the earlier data is now in %s. It may be the only copy of the writes that the backup lacks.\n",
      doctor::Joined(*kept, " and ").c_str());
  // A saved token would override the configured one, which the restored members must share.
  const std::string token = directories.data / "cluster-token";
  const std::string old_token = token + "." + fs::path(kept->front()).filename().string();
  std::error_code code;
  const bool has_token = !KeepsSavedToken(flags.config_file) && fs::exists(fs::symlink_status(token, code));
  std::string error = has_token ? RenameIfPresent(token, old_token) : "";
  if (!error.empty()) return error + ". " + PutDataBack(*kept);
  if (error = restore(); error.empty()) return "";

  if (const std::string fault = DeleteFailedRestore(directories); !fault.empty()) {
    error += ". The earlier data could not be put back: " + fault + ". It is in " +
             doctor::Joined(*kept, " and ") +
             ". To put it back, stop the member, move everything except removed-N out of " +
             directories.store.string() + " and " + directories.log.string() +
             ", and move the earlier files up one level";
    return has_token ? error + ". Also rename " + old_token + " to " + token : error;
  }
  error += ". " + PutDataBack(*kept);
  const std::string fault = has_token ? RenameIfPresent(old_token, token) : "";
  return fault.empty() ? error : error + ". Rename its token before you start the member: " + fault;
}

}  // namespace keyway::ctl
