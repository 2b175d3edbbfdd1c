// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdlib>
#include <string_view>

namespace keyway {

// Returns whether the environment variable has the value "true" or "1".
inline bool IsVariableTrue(const char* name) {
  const char* const variable = std::getenv(name);
  const std::string_view value = variable == nullptr ? "" : variable;
  return value == "true" || value == "1";
}

}  // namespace keyway
