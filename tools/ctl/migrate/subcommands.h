// SPDX-License-Identifier: Apache-2.0
//
// The commands under `keywayctl migrate`. Each prints its result, and returns an error that it has not printed.
#pragma once

#include <chrono>
#include <string>

#include "migrate/cluster.h"
#include "migrate/cutover_lock.h"
#include "offline/restore.h"

namespace keyway::ctl::migrate {

struct MigrationFlags {
  RestoreFlags place;  // Of the initial copy.
  bool goes_back = false;
  bool is_confirmed = false;
  bool is_dry_run = false;
  bool accepts_loss = false;
  bool skips_passwords = false;
  bool verifies = false;
  bool joins = false;
  int64_t bump = 0;
  std::chrono::nanoseconds verify_interval = std::chrono::minutes(10);
  std::chrono::nanoseconds pause_max = std::chrono::seconds(30);
  std::string metrics_address;

  [[nodiscard]] bool has_place() const {
    return !(place.config_file + place.data_directory + place.WithoutConfig()).empty();
  }
};

absl::Status RunCheck(Clusters* clusters, const MigrationFlags& flags);
// Once it has a copy, it outlasts every error.
absl::Status RunTrial(Clusters* clusters, const MigrationFlags& flags);
absl::Status RunStatus(Clusters* clusters, const MigrationFlags& flags);
absl::Status RunCutover(Clusters* clusters, const MigrationFlags& flags);
absl::Status RunFinish(Clusters* clusters, const MigrationFlags& flags);
absl::Status RunUnfence(Clusters* clusters);
absl::Status RunEnd(Clusters* clusters, const MigrationFlags& flags);
// Makes `target`, a copy, replace its unreachable primary.
absl::Status RunTakeover(Clusters* clusters, Side target, const Observation& seen,
                         const MigrationFlags& flags);

// Fails with DATA_LOSS and the writes that only a cluster has which was replaced in a takeover.
absl::Status ListLostWrites(Cluster* primary, Cluster* replaced);
// Prints a warning unless trials run on at least two machines.
void WarnOfSingleTrial(Clusters* clusters);
// Asks on standard input, unless --yes was given.
absl::Status Confirm(const MigrationFlags& flags, const std::string& question);
// Prints a warning if users were changed on a fenced copy. The calling command is about to discard these changes.
void WarnOfChangedUsers(Clusters* clusters, const Observation& seen);
// Marks a verified cluster as a copy, and drops the notes that it has from earlier.
absl::Status AdoptCopy(Clusters* clusters, CutoverLock* lock, Side side, int64_t verified_revision);
// Returns whether the users of a released cluster are as the migration has left them.
absl::StatusOr<bool> HasUntouchedUsers(Cluster* cluster);
std::string FormatUnixTime(int64_t time_s);

}  // namespace keyway::ctl::migrate
