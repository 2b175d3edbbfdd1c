// SPDX-License-Identifier: Apache-2.0
//
// WriteSpinner: keeps the core thread awake while the write of a single sequential client becomes durable. Waking an
// idle processor can cost a third of a fast fsync, above all in a virtual machine. The spinner stops as soon as
// another thread wants its processor. It backs off exponentially after that, and after a slow fsync.
#pragma once

#include <cstddef>
#include <cstdint>

#include "kernel/base/clock.h"
#include "kernel/base/inbox.h"

namespace keyway::core {

// Offers the processor to other threads, and returns whether one took it.
bool YieldProcessor();

// All [core].
class WriteSpinner {
 public:
  static constexpr uint64_t kSpinNsMax = 400'000;
  // Spinning starts after this many waits for a write that had no other write beside it.
  static constexpr uint32_t kLoneWaitsMin = 16;

  // Dependencies, not owned. They must outlive this object.
  WriteSpinner(const Inbox* inbox, Clock* clock, bool (*yield)() = &YieldProcessor)
      : inbox_(inbox), clock_(clock), yield_(yield) {}

  // Call it before the thread sleeps. It spins until the inbox has an item, for at most kSpinNsMax.
  void Spin(size_t pending_writes);

 private:
  const Inbox* const inbox_;
  Clock* const clock_;
  bool (*const yield_)();
  uint32_t waits_to_skip_ = kLoneWaitsMin;
  uint32_t back_off_ = 0;  // In waits. It grows with each failed spin.
};

}  // namespace keyway::core
