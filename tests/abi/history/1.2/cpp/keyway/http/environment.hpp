// SPDX-License-Identifier: Apache-2.0
//
// Helpers for reading the AWS_* and OTEL_* environment variables, in which an empty value means "not set".
#pragma once

#include <strings.h>

#include <algorithm>
#include <cstdlib>
#include <string>
#include <string_view>

namespace keyway::http {

inline std::string TrimSpace(std::string_view text) {
  constexpr std::string_view kSpace = " \t\r\n";
  text.remove_prefix(std::min(text.find_first_not_of(kSpace), text.size()));
  return std::string(text.substr(0, text.find_last_not_of(kSpace) + 1));
}

// Returns the variable's value without surrounding white space, such as the newline that a secret file ends with.
inline std::string ReadVariable(const std::string& name) {
  const char* const value = std::getenv(name.c_str());
  return value == nullptr ? "" : TrimSpace(value);
}

inline bool EqualsIgnoringCase(const std::string& a, const char* b) { return strcasecmp(a.c_str(), b) == 0; }

// A configured value with its origin, such as the name of an option or a variable, for use in error messages.
struct Setting {
  std::string origin, value;

  static Setting FromVariable(const std::string& name) { return {name, ReadVariable(name)}; }
  [[nodiscard]] bool IsSet() const { return !value.empty(); }
  // Returns this setting if it is set, and otherwise `fallback`.
  [[nodiscard]] Setting Or(const Setting& fallback) const { return IsSet() ? *this : fallback; }
};

}  // namespace keyway::http
