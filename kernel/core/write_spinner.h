// SPDX-License-Identifier: Apache-2.0
//
// WriteSpinner: keeps the core thread awake while the write of a single sequential client becomes durable. Waking an
// idle processor can cost a third of a fast fsync, above all in a virtual machine. The spinner yields to any other
// thread, and backs off exponentially if the disk is slow or the processor is contended.
#pragma once

#include <cstddef>
#include <cstdint>

#include "kernel/base/clock.h"
#include "kernel/base/inbox.h"

namespace keyway::core {

// All [core].
class WriteSpinner {
 public:
  static constexpr uint64_t kSpinNsMax = 400'000;
  // Spinning starts after this many waits for a write that had no other write beside it.
  static constexpr uint32_t kLoneWaitsMin = 16;

  // Dependencies, not owned. They must outlive this object.
  WriteSpinner(const Inbox* inbox, Clock* clock) : inbox_(inbox), clock_(clock) {}

  // Call it before the thread sleeps. Returns at once, when the inbox has an item, or after kSpinNsMax.
  void Spin(size_t pending_writes);

 private:
  const Inbox* const inbox_;
  Clock* const clock_;
  uint32_t waits_to_skip_ = kLoneWaitsMin;
  uint32_t back_off_ = 0;  // In waits. It grows with each spin that was too long.
};

}  // namespace keyway::core
