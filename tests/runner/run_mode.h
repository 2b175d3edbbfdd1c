// SPDX-License-Identifier: Apache-2.0
//
// Tells a C++ test which of its runs this is. A file gets the further runs from TIMED and LONG in keyway_test().
#pragma once

#include <cstdlib>

namespace keyway {

// Only `make bench-checks` may assert a duration, because it runs on an idle machine.
inline bool IsTimedRun() { return std::getenv("KEYWAY_TIMED") != nullptr; }

// Returns `count` in the slow tier, and a fifth of it, rounded up, in the quick tier.
template <typename Count>
Count ScaleToTier(Count count) {
  return std::getenv("KEYWAY_LONG") != nullptr ? count : (count + 4) / 5;
}

}  // namespace keyway
