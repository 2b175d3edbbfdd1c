// SPDX-License-Identifier: Apache-2.0
//
// The time at which a client's request arrived. Latency is measured from it, so that every wait before the core thread
// counts. This is a private convention between the kernel, the host and the shipped API plugin, and no part of the ABI.
//
// The time travels in the first two words of the request's scratch space, which the kernel overwrites when it queues the
// request. A marker distinguishes it from the bytes that another plugin or an earlier use left there.
#pragma once

#include <cstdint>
#include <utility>

#include "keyway/kernel.h"

namespace keyway {

inline constexpr uintptr_t kArrivalMarker = 0x6b77'6172'7269'7665;

// Records `arrived_ns`, on the host clock, unless the request has an arrival time already.
inline void RecordArrival(kw_request* request, uint64_t arrived_ns) {
  if (std::exchange(request->kernel[0], kArrivalMarker) != kArrivalMarker) request->kernel[1] = arrived_ns;
}

// Removes and returns the arrival time. Returns `default_ns` if none was recorded.
inline uint64_t TakeArrival(kw_request* request, uint64_t default_ns) {
  return std::exchange(request->kernel[0], 0) == kArrivalMarker ? request->kernel[1] : default_ns;
}

}  // namespace keyway
