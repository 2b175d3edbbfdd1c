// SPDX-License-Identifier: Apache-2.0
#include "doctor/format.h"

#include <cinttypes>
#include <cmath>
#include <cstdio>
#include <iterator>

namespace keyway::doctor {

std::string HexId(uint64_t id) {
  char text[20];
  std::snprintf(text, sizeof text, "%" PRIx64, id);
  return text;
}

std::string ByteSize(uint64_t bytes) {
  static constexpr const char* kUnits[] = {"B", "kB", "MB", "GB", "TB", "PB", "EB"};
  double value = static_cast<double>(bytes);
  size_t unit = 0;
  while (value >= 1000 && unit + 1 < std::size(kUnits)) {
    value /= 1000;
    ++unit;
  }
  value = std::floor(value * 10 + 0.5) / 10;
  char text[32];
  std::snprintf(text, sizeof(text), unit > 0 && value < 10 ? "%.1f %s" : "%.0f %s", value, kUnits[unit]);
  return text;
}

std::string Duration(std::chrono::nanoseconds duration) {
  const double ns = static_cast<double>(duration.count());
  char text[32];
  if (ns < 1e6) {
    std::snprintf(text, sizeof(text), "%.0fus", ns / 1e3);
  } else if (ns < 1e9) {
    std::snprintf(text, sizeof(text), "%.3fms", ns / 1e6);
  } else {
    std::snprintf(text, sizeof(text), "%.3fs", ns / 1e9);
  }
  return text;
}

}  // namespace keyway::doctor
