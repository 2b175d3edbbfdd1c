// SPDX-License-Identifier: Apache-2.0
//
// Cuts a plan into batches, for a rewind and for a restore.
#pragma once

#include <cstddef>
#include <functional>
#include <span>

#include "client/client.h"
#include "output/progress.h"
#include "rewind/change_list.h"

namespace keyway::ctl {

// A single change may exceed `bytes_max`.
struct BatchLimits {
  size_t keys_max = 0, bytes_max = 0;
};

// Passes the changes that need a write to `send`. Those that free space come first, so that a quota that held the earlier state
// admits it again. It stops at the first fault, and when the descriptor of Client::WakeAt() is readable.
Fault SendInBatches(Client* client, const ChangeList& changes, BatchLimits limits, Progress* progress,
                    const std::function<Fault(std::span<KeyChange>)>& send);

}  // namespace keyway::ctl
