// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string>
#include <vector>

#include "migrate/cluster.h"

namespace keyway::ctl::migrate {

struct UserSyncOptions {
  bool needs_copy_mark = true;   // The cluster is changed only while it is marked as a copy.
  bool skips_passwords = false;  // Passwords are neither copied nor compared.
};

// Makes the copy's users, roles, passwords and authentication switch equal to the primary's, and reads them back. It
// belongs to the thread of the two clusters.
class UserSync {
 public:
  UserSync(Cluster* primary, Cluster* copy, UserSyncOptions options)
      : primary_(primary), copy_(copy), options_(options) {}

  // Only a snapshot has the password hashes. If there are users, the first call therefore downloads one from each
  // cluster, and so does each call after a change.
  absl::Status Run();
  [[nodiscard]] int change_count() const { return change_count_; }
  // Returns the note kFencedUsers for the primary's users, as the last successful Run() has copied them.
  [[nodiscard]] const Note& checksums() const { return checksums_; }

 private:
  absl::Status Synchronize();

  Cluster* const primary_;
  Cluster* const copy_;
  const UserSyncOptions options_;
  std::string primary_version_, copy_version_;  // Those of the last result.
  absl::Status result_;
  Note checksums_;
  int change_count_ = 0;
};

// Names the users, roles and authentication switch that differ. It needs no snapshot, and so compares no password.
absl::StatusOr<std::vector<std::string>> CompareUsers(Cluster* primary, Cluster* copy);

// A fence stops no change of users or roles. This fails with DATA_LOSS if the fenced copy has had one that the primary
// lacks. It fails with UNKNOWN if the clusters differ, and the cutover has left no record.
absl::Status CheckFencedUsers(Cluster* primary, Cluster* copy);

// Returns a positive number that changes with the users, the roles and the authentication switch, except on etcd 3.4.
absl::StatusOr<int64_t> ReadAuthStamp(Cluster* cluster);

}  // namespace keyway::ctl::migrate
