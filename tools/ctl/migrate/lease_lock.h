// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>

#include "migrate/cluster.h"
#include "migrate/worker.h"

namespace keyway::ctl::migrate {

// A lock among `migrate` processes on any machine. A lock on a key would use revisions, so this one has only leases: a
// process grants a lease of the lock's kind, and holds the lock if it then finds no other live one. The lock of a killed
// process is free after three seconds.
//
// The object belongs to one thread, and renews its lease on another. Any thread may call is_held().
class LeaseLock {
 public:
  LeaseLock(const Cluster& cluster, NoteKind kind);
  ~LeaseLock();
  LeaseLock(const LeaseLock&) = delete;
  LeaseLock& operator=(const LeaseLock&) = delete;

  // Fails with ALREADY_EXISTS if another process holds the lock, and with ABORTED if it is free but the cluster is fenced.
  absl::Status TryAcquire();
  // Repeats that for up to `patience` while the lock is held or the cluster is unreachable.
  absl::Status Acquire(std::chrono::seconds patience);
  void Release();
  [[nodiscard]] bool is_held() const { return Clock::now() < held_until_.load(); }

 private:
  void Renew();

  Cluster cluster_, renewals_;
  const NoteKind kind_;
  std::atomic<int64_t> id_ = 0;
  std::atomic<Clock::time_point> held_until_ = Clock::time_point::min();
  Worker worker_;
};

// Returns whether a process holds the lock, other than the owner of the lease `own_id`.
absl::StatusOr<bool> IsLockTaken(Cluster* cluster, NoteKind kind, int64_t own_id = 0);

}  // namespace keyway::ctl::migrate
