// SPDX-License-Identifier: Apache-2.0
#include "migrate/initial_copy.h"

#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>

#include "commands.h"
#include "layout/disk_files.h"
#include "offline/restore_place.h"
#include "snapshot/snapshot_encryption.h"

namespace keyway::ctl::migrate {
namespace {

using std::filesystem::path;

constexpr char kSnapshotName[] = "migration.db";  // It exists beside the store until the copy is complete.

absl::StatusOr<path> FindStore(const RestoreFlags& flags) {
  KW_ASSIGN_OR_RETURN(const RestorePlace place, FindRestorePlace(flags));
  return place.store;
}

}  // namespace

absl::StatusOr<bool> NeedsInitialCopy(const RestoreFlags& place) {
  KW_ASSIGN_OR_RETURN(const auto store, FindStore(place));
  if (layout::ListPluginEntries(store, nullptr).empty()) return true;
  std::error_code ignored;
  if (!std::filesystem::exists(store.parent_path() / kSnapshotName, ignored)) return false;
  return absl::FailedPreconditionError(
      "the copy into " + store.parent_path().string() +
      " was interrupted: empty that directory and run the command again, or run "
      "`keywayctl migrate restart`");
}

absl::Status CheckCopyStaysEncrypted(Cluster* source, const RestoreFlags& place) {
  if (place.allows_clear_text || EncryptsRestoredData(place, /*has_key_file=*/false)) return absl::OkStatus();
  KW_RETURN_IF_ERROR(source->Connect());
  const Client& client = source->client();
  return CheckSourceIsClear(QueryEncryption(client.context(), client.endpoint()), source->name(),
                            "without [encryption] the copy");
}

absl::Status MakeInitialCopy(Cluster* source, const RestoreFlags& place) {
  KW_ASSIGN_OR_RETURN(const auto store, FindStore(place));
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
  const pid_t child = ::fork();  // The child lowers its priority.
  if (child == 0) {
    RestoreFlags flags = place;
    flags.files = {snapshot};
    flags.is_quiet = flags.marks_as_copy = true;
    // The snapshot lies in the data directory, which may be encrypted.
    const std::string error = ChooseKeys(place);
    const Context& context = source->client().context();
    int done = error.empty() ? SaveSnapshot(context, snapshot) : Fail(kError, error);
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

}  // namespace keyway::ctl::migrate
