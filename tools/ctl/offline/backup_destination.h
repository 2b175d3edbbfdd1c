// SPDX-License-Identifier: Apache-2.0
//
// Tells a restore and a recovery how far a backup destination reaches. Both run during an outage, so each query has a deadline,
// even on a hung mount. The queries fork, so call them while the process has one thread.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "absl/status/statusor.h"
#include "backup/read/backup_catalog.h"
#include "backup/s3/settings.h"

namespace keyway::ctl {

struct BackupDestination {
  std::string where;  // A directory, or s3://BUCKET/FOLDER.
  S3Access access;
};

// `options` are those of the section [backup].
BackupDestination MakeBackupDestination(std::map<std::string, std::string> options);
// Reads the section [backup] of a member's configuration. Fails with NOT_FOUND if there is none.
absl::StatusOr<BackupDestination> ReadBackupDestination(const std::string& config_file,
                                                        const std::string& data_directory);

// Returns the highest revision of any cluster or branch. It is 0 for an empty or missing folder.
absl::StatusOr<int64_t> QueryHighestRevision(const BackupDestination& destination,
                                             std::chrono::nanoseconds timeout);
// Does the same for the files from `snapshot save`. Their names tell no revision, so it reads them.
absl::StatusOr<int64_t> QueryHighestManualRevision(const BackupDestination& destination,
                                                   std::chrono::nanoseconds timeout);
// Reads those files of a folder whose chains are already known. It has no deadline, and does not fork.
absl::StatusOr<int64_t> ReadHighestManualRevision(BackupFolder* folder);

// Returns the IDs of the members and histories that have backups there. It may leave out some of more than 500.
absl::StatusOr<std::set<uint64_t>> QueryWriterIds(const BackupDestination& destination,
                                                  std::chrono::nanoseconds timeout);

// Returns the revision that a restore of the cluster would reach. Fails if that state is not of `history`, which is 0 if it is unknown.
absl::StatusOr<int64_t> QueryRestorableRevision(const BackupDestination& destination, uint64_t cluster,
                                                uint64_t history, std::chrono::nanoseconds timeout);

}  // namespace keyway::ctl
