// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace keyway::ctl {

struct DiffLine {
  char mark = ' ';        // '-' for a removed line, '+' for an added one, and ' ' for a common one.
  std::string_view text;  // It points into the arguments of DiffLines().
};

// Returns all lines of both texts, with Myers' algorithm. Beyond 1,000 edits, the whole changed region counts as removed and
// added, which bounds the time and the memory.
std::vector<DiffLine> DiffLines(std::span<const std::string> before, std::span<const std::string> after);

}  // namespace keyway::ctl
