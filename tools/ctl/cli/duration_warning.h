// SPDX-License-Identifier: Apache-2.0
//
// Warns of a duration such as "6M" in a command's input.
#pragma once

#include <cstdio>
#include <string_view>

#include "text/duration_warning.h"

namespace keyway::ctl {

// Prints a warning if a valid duration may be meant as months.
inline void WarnIfAmbiguous(std::string_view duration) {
  if (const auto warning = FindDurationWarning(duration))
    std::fprintf(stderr, "Warning: %s\n", warning->c_str());
}

}  // namespace keyway::ctl
