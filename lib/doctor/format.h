// SPDX-License-Identifier: Apache-2.0
//
// Formats IDs, sizes and durations for findings, and for the other output of keywayctl.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <string>

namespace keyway::doctor {

std::string HexId(uint64_t id);                           // "%x"
std::string ByteSize(uint64_t bytes);                     // "20 kB", "2.1 GB"
std::string Duration(std::chrono::nanoseconds duration);  // "3.674ms"

template <typename Texts>
std::string Joined(const Texts& texts, const char* between = ",") {
  std::string out;
  for (const auto& text : texts) out.append(out.empty() ? "" : between).append(text);
  return out;
}

// Formats a map from values to the names of the members that have them, as "value: a b; other: c".
inline std::string ListGroups(const std::map<std::string, std::string>& groups) {
  std::string list;
  for (const auto& [value, names] : groups) list += (list.empty() ? "" : "; ") + value + ":" + names;
  return list;
}

}  // namespace keyway::doctor
