// SPDX-License-Identifier: Apache-2.0
#include "migrate/initial_copy.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>

#include "commands.h"
#include "host/common/member_summary.h"
#include "keyway/entry_names.hpp"
#include "layout/disk_files.h"
#include "offline/master_keys.h"

namespace keyway::ctl::migrate {
namespace {

using std::filesystem::path;

constexpr char kSnapshotName[] = "migration.db";  // It exists beside the store until the copy is complete.

absl::StatusOr<path> FindStore(const RestoreFlags& place) {
  std::string store;
  std::string error = CheckPlaceFlags(place);
  if (error.empty()) error = StorePath(place, &store);
  if (!error.empty()) return absl::FailedPreconditionError(error);
  return path(store);
}

bool IsDirectoryInUse(const path& directory) {
  const layout::OpenFile file(directory / entry_names::kLock, O_RDONLY | O_NOFOLLOW);
  return file.get() < 0 ? errno != ENOENT : ::flock(file.get(), LOCK_SH | LOCK_NB) != 0;
}

}  // namespace

absl::StatusOr<bool> NeedsInitialCopy(const RestoreFlags& place) {
  KW_MIGRATE_LET(store, FindStore(place));
  if (layout::ListPluginEntries(store, nullptr).empty()) return true;
  std::error_code ignored;
  if (!std::filesystem::exists(store.parent_path() / kSnapshotName, ignored)) return false;
  return absl::FailedPreconditionError(
      "the copy into " + store.parent_path().string() +
      " was interrupted: empty that directory and run the command again, or run "
      "`keywayctl migrate restart`");
}

absl::Status MakeInitialCopy(Cluster* source, const RestoreFlags& place) {
  KW_MIGRATE_LET(store, FindStore(place));
  if (const std::string error = CheckState(place); !error.empty())
    return absl::FailedPreconditionError(error);
  const path snapshot = store.parent_path() / kSnapshotName;
  std::error_code code;
  std::filesystem::create_directories(store.parent_path(), code);
  if (code) {
    return absl::FailedPreconditionError("cannot create " + store.parent_path().string() + ": " +
                                         code.message());
  }
  std::fflush(stdout);
  const pid_t child = ::fork();  // The child becomes the directory's owner, and lowers its priority.
  if (child == 0) {
    RestoreFlags flags = place;
    flags.files = {snapshot};
    flags.is_quiet = flags.marks_as_copy = true;
    UseKeysOfConfig(place.config_file);  // The snapshot lies in the data directory, which may be encrypted.
    const Context& context = source->client().context();
    int done = SaveSnapshot(context, snapshot);
    if (done == kOk) done = RunRestore(context, flags, BackupFile::Checksum::kNeeded);
    std::fflush(nullptr);
    ::_exit(done);
  }
  int status = 0;
  if (child < 0 || ::waitpid(child, &status, 0) != child || status != 0) {
    return absl::FailedPreconditionError("the copy of the source cluster failed; see the error above");
  }
  std::filesystem::remove(snapshot, code);
  return absl::OkStatus();
}

absl::StatusOr<std::vector<std::string>> SetDataAside(const RestoreFlags& place) {
  KW_MIGRATE_LET(store, FindStore(place));
  path log = place.log_directory.empty() ? path(place.data_directory) / "log" : path(place.log_directory);
  if (!place.config_file.empty()) {
    KW_MIGRATE_LET(member, ReadMemberSummary(place.config_file, place.data_directory));
    if (member.store_dir.empty() || member.log_dir.empty()) {
      return absl::FailedPreconditionError(
          "the [storage] or [log] plugin has no option `dir`, so its data cannot be set aside");
    }
    log = member.log_dir;
  }
  if (IsDirectoryInUse(store) || IsDirectoryInUse(log)) {
    return absl::FailedPreconditionError(
        "the member that uses " + store.string() +
        " is running, or its files are not readable. Stop all members of the new "
        "cluster first. Nothing was changed");
  }
  std::string name;
  std::error_code code;
  for (int number = 1; name.empty() || std::filesystem::exists(store / name, code) ||
                       std::filesystem::exists(log / name, code);
       ++number) {
    name = std::string(entry_names::kSetAsidePrefix) + std::to_string(number);
  }
  std::vector<std::string> kept;
  for (const path& directory : {log, store}) {
    const std::vector<path> entries = layout::ListPluginEntries(directory, nullptr);
    if (entries.empty()) continue;
    std::filesystem::create_directory(directory / name, directory, code);
    for (const path& entry : entries) {
      if (!code) std::filesystem::rename(entry, directory / name / entry.filename(), code);
    }
    if (code)
      return absl::FailedPreconditionError("cannot move the files in " + directory.string() + ": " +
                                           code.message());
    kept.push_back(directory / name);
  }
  return kept;
}

}  // namespace keyway::ctl::migrate
