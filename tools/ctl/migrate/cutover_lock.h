// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <optional>

#include "migrate/cluster.h"
#include "migrate/lease_lock.h"

namespace keyway::ctl::migrate {

// The right to change the marks. Without it, one command could reopen or retire a cluster while another one switches.
//
// The lock is a lease on each reachable cluster. While the object exists, every change through `clusters` is a guarded
// call that confirms those leases, so a command that has lost the lock changes nothing more.
//
// A fenced or full cluster grants no lease. If no cluster does, commands cannot exclude each other. Each change then
// confirms that the marks are still as this command has left them, and tries again to get a lease.
//
// The object belongs to the thread of `clusters`.
class CutoverLock {
 public:
  // With `only`, the other cluster gets no lease.
  explicit CutoverLock(Clusters* clusters, std::optional<Side> only = std::nullopt);
  ~CutoverLock();
  CutoverLock(const CutoverLock&) = delete;
  CutoverLock& operator=(const CutoverLock&) = delete;

  // Fails if another command keeps the lock, if the marks have changed since `seen`, or if a cluster has returned.
  absl::Status Acquire(const Observation& seen);
  // The same for a lock that may be held or lost. It does not wait for a cluster that was unreachable in `seen`.
  absl::Status Reacquire(const Observation& seen);
  // Fails once the lock is lost. It sends no request.
  [[nodiscard]] absl::Status CheckHeld() const;

  // Every change of a mark must go through these two. `mark` is not `was_released`.
  absl::Status SetMark(Side side, bool Marks::* mark, bool value);
  // Marks the cluster as a copy, and fences it. A fence alone would look like a cutover that may be undone.
  absl::Status Close(Side side);

 private:
  using AllMarks = BySide<std::optional<Marks>>;

  absl::Status TakeLeases(std::chrono::seconds patience);
  absl::Status CheckMarks();
  absl::Status Confirm();

  Clusters* const clusters_;
  Clusters readers_;
  const std::optional<Side> only_;
  BySide<std::optional<LeaseLock>> leases_;
  BySide<bool> relies_on_ = {false, false};  // The lock is lost with any of these leases.
  AllMarks marks_, next_marks_;              // They differ while the outcome of a change is unknown.
  bool is_lost_ = true;
};

}  // namespace keyway::ctl::migrate
