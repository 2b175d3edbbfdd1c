// SPDX-License-Identifier: Apache-2.0
//
// The clients' leases. On the copy they have the same IDs and TTLs, and end only when they end on the primary.
#pragma once

#include <atomic>
#include <map>

#include "migrate/cluster.h"
#include "migrate/worker.h"

namespace keyway::ctl::migrate {

// Gives every lease of the cluster its full TTL.
absl::Status RenewAllLeases(Cluster* cluster);
// Fails if lifting the cluster's fence would delete keys, because their leases have run out behind it.
absl::Status CheckNoLeaseExpired(Cluster* cluster);

// Renews the leases of one cluster on a thread of its own. It never asks the other cluster, which may hang.
class LeaseRenewer {
 public:
  LeaseRenewer(const Cluster& cluster, bool is_active);

  void set_active(bool is_active) { is_active_ = is_active; }

 private:
  absl::Status RenewDueLeases(Cluster* cluster);

  Cluster hasty_, patient_;
  std::atomic<bool> is_active_;
  std::map<int64_t, Clock::time_point> due_;
  Worker worker_;
};

// Repeats the primary's grants and revocations on the copy. It belongs to the thread of the two clusters.
class LeaseMirror {
 public:
  LeaseMirror(Cluster* primary, Cluster* copy) : primary_(primary), copy_(copy) {}

  // Makes sure that a key can be attached to the lease. The ID may be 0.
  absl::Status Ensure(int64_t id);
  void ForgetEnsured() { ensured_.clear(); }
  // Grants the missing leases. With `revokes`, it also revokes the ended ones that have no keys, if the cluster is
  // still marked as a copy. Nobody else may be writing keys to the copy then.
  absl::Status Synchronize(bool revokes);
  // Fails if a lease has another TTL on the copy. Each lease is compared once.
  absl::Status CompareTtls();

 private:
  absl::StatusOr<int64_t> FindGrantedTtl(int64_t requested_ttl_s);

  Cluster* const primary_;
  Cluster* const copy_;
  LeaseIds ensured_, compared_;
};

}  // namespace keyway::ctl::migrate
