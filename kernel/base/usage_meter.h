// SPDX-License-Identifier: Apache-2.0
//
// The kernel reports the work that it does for clients through this interface. tools/daemon/admission implements it.
#pragma once

#include <cstdint>

#include "kernel/base/outcome.h"
#include "kernel/base/reply.h"
#include "keyway/admission.h"
#include "keyway/kernel.h"

namespace keyway::core {

// The credit that the kernel takes from a paused watch. It exceeds all that an API plugin gives.
inline constexpr int64_t kPausedWatchCredit = int64_t{1} << 50;

// The core thread calls these functions, so they must not block. No replicated state depends on them.
class UsageMeter {
 public:
  virtual ~UsageMeter() = default;

  virtual void RecordRequest(const kw_request& request, Outcome outcome, const Reply* maybe_reply,
                             uint64_t now_ns) = 0;
  virtual void RecordWatch(const kw_watch& watch, uint64_t now_ns) = 0;
  // Returns whether the watch is to pause. It resumes when it receives kPausedWatchCredit.
  virtual bool RecordDelivery(uint64_t watch_id, const kw_admission_delivery& delivery) = 0;
};

}  // namespace keyway::core
