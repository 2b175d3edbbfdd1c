// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>

#include "migrate/cluster.h"
#include "migrate/worker.h"

namespace keyway::ctl::migrate {

// The lock of a killed process is free one second before its TTL ends. Replication takes a lost lock again, and so can
// use a brief one. A command stops when it loses its lock, so that lock must outlast an election.
inline constexpr int64_t kBriefLockTtlS = 3;
inline constexpr int64_t kLongLockTtlS = 8;

// See CutoverLock::TakeLeases().
struct LockPairing {
  bool is_paired = false;       // The holder also takes the lock on the other cluster.
  bool ignores_paired = false;  // Leases of such holders do not count.
};

// A lock among `migrate` processes on any machine. A lock on a key would use revisions, so this one has only leases: a
// process grants a lease of the lock's kind, and holds the lock if it then finds no other live one.
//
// The object belongs to one thread, and renews its lease on another. Any thread may call is_held() and
// CheckHeld().
class LeaseLock {
 public:
  LeaseLock(const Cluster& cluster, NoteKind kind, int64_t ttl_s);
  ~LeaseLock();
  LeaseLock(const LeaseLock&) = delete;
  LeaseLock& operator=(const LeaseLock&) = delete;

  // Fails with ALREADY_EXISTS if another process holds the lock, and with ABORTED if it is free but the cluster is fenced.
  absl::Status TryAcquire(LockPairing pairing = {});
  // Repeats that for up to `patience` while the lock is held or the cluster is unreachable.
  absl::Status Acquire(std::chrono::seconds patience, LockPairing pairing = {});
  void Release();
  [[nodiscard]] bool is_held() const { return Clock::now() < held_until_.load(); }
  [[nodiscard]] bool is_paired() const;
  // Fails with UNAVAILABLE unless is_held().
  [[nodiscard]] absl::Status CheckHeld() const;
  // Also asks the cluster whether the lease outlasts kChangeDelayMax. The local clock stops while a machine sleeps.
  absl::Status Confirm();

 private:
  void Renew();

  Cluster cluster_, renewals_;
  const NoteKind kind_;
  const int64_t ttl_s_;
  std::atomic<int64_t> id_ = 0;
  std::atomic<Clock::time_point> held_until_ = Clock::time_point::min();
  Worker worker_;
};

// Returns whether a process holds the lock, other than the owner of the lease `own_id`.
absl::StatusOr<bool> IsLockTaken(Cluster* cluster, NoteKind kind, int64_t own_id = 0,
                                 bool ignores_paired = false);

}  // namespace keyway::ctl::migrate
