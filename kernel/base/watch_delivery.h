// SPDX-License-Identifier: Apache-2.0
//
// The kernel's call of a watch sink. The host replaces it, so that it can attribute a crash or a hang to the sink's plugin.
#pragma once

#include "keyway/kernel.h"

namespace keyway {

inline void DeliverDirectly(const kw_watch_sink* sink, kw_delivery* delivery) {
  sink->deliver(sink->self, delivery);
}

// It may be replaced only while no member runs.
inline auto* deliver_to_sink = &DeliverDirectly;

}  // namespace keyway
