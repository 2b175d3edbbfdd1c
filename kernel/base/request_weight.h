// SPDX-License-Identifier: Apache-2.0
//
// The weight of a request. Under overload, clients share a member's time in proportion to their weights.
//
// The weight travels in the request's scratch space, from the submitting thread to the core. A marker distinguishes it
// from the bytes that a plugin or an earlier use left there.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "keyway/kernel.h"

namespace keyway {

inline constexpr uint32_t kWeightMin = 1;
inline constexpr uint32_t kWeightDefault = 16;
inline constexpr uint32_t kWeightMax = 256;

inline constexpr size_t kWeightSlot = 2;  // The index in kw_request::kernel.
inline constexpr uintptr_t kWeightMarker = 0x6b77'7765'6967'0000;

// Call this directly before MemberHandle::Submit(). A weight of 0 means the default, and one above kWeightMax is lowered.
inline void SetRequestWeight(kw_request* request, uint32_t weight) {
  request->kernel[kWeightSlot] =
      kWeightMarker + (weight == 0 ? kWeightDefault : std::min(weight, kWeightMax));
}

// Returns the default if no weight was set. Once the request is open, use Answer::weight() instead.
inline uint32_t GetRequestWeight(const kw_request& request) {
  const uintptr_t weight = request.kernel[kWeightSlot] - kWeightMarker;
  return weight >= kWeightMin && weight <= kWeightMax ? static_cast<uint32_t>(weight) : kWeightDefault;
}

}  // namespace keyway
