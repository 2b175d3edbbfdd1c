// SPDX-License-Identifier: Apache-2.0
//
// The writes that make a cluster equal to a backup. The comparison runs while the cluster serves, and a watch tells which keys
// have changed since. So the pause follows the differences, and not the size of the store. The class belongs to the client's thread.
#pragma once

#include <cstdint>
#include <optional>

#include "restore/backup_source.h"
#include "restore/restore_run.h"
#include "rewind/change_watch.h"
#include "rewind/plan.h"

namespace keyway::ctl {

class RestorePlan {
 public:
  // Both must outlive this object.
  RestorePlan(Client* client, BackupSource* source) : client_(client), source_(source) {}

  // Compares all keys. `status` must be from before the call.
  Fault Compare(const RestoreStatus& status);
  // Makes the plan right for the revision of `status`, by another comparison if the watch cannot tell the changes.
  Fault CatchUp(const RestoreStatus& status);
  // The cluster must be frozen at the revision of the last CatchUp().
  Fault Write(RestoreRun* run);

  // The result of the last comparison.
  [[nodiscard]] const RewindPlan& compared() const { return compared_; }
  // The longest TTL among the leases of the keys that the last comparison plans to write, or 0.
  [[nodiscard]] uint64_t longest_lease_ttl_s() const { return longest_lease_ttl_s_; }

 private:
  Fault PlanLateChanges(RewindPlan* late);
  Fault FillValue(KeyChange* change, int64_t* lease_ttl_s);

  Client* const client_;
  BackupSource* const source_;
  RewindScope scope_;
  RewindPlan compared_;
  uint64_t longest_lease_ttl_s_ = 0;
  int64_t compared_revision_ = 0;     // The revision before the comparison.
  std::optional<ChangeWatch> watch_;  // A closed cluster has none.
};

// Writes the keys back that the cluster had when the unfinished restore started. `run` must have taken that over.
Fault WriteEarlierKeys(Client* client, RestoreRun* run);

}  // namespace keyway::ctl
