// SPDX-License-Identifier: Apache-2.0
//
// The units of a duration ignore letter case, so "6M" is six minutes. In many other programs, it is six months.
#pragma once

#include <cctype>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

namespace keyway {

// Returns a warning if a valid duration has the unit "M". The duration may be in quotes.
inline std::optional<std::string> FindDurationWarning(std::string_view duration) {
  for (size_t at = duration.find('M'); at != std::string_view::npos; at = duration.find('M', at + 1)) {
    if (at + 1 < duration.size() && std::isalpha(static_cast<unsigned char>(duration[at + 1])) != 0) continue;
    return "the M in " + std::string(duration) +
           " means minutes, not months. Write m for minutes, or 30d for a month.";
  }
  return std::nullopt;
}

}  // namespace keyway
