// SPDX-License-Identifier: Apache-2.0
//
// The lists, numbers, durations and URLs of etcd's flags.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "go_syntax/values.h"

namespace keyway::etcd_flags {

using go_syntax::ParseBool;
using go_syntax::TrimSpace;

std::string Lowercase(std::string_view text);

// Splits at `separator`, trims white space around each part, and leaves out empty parts.
std::vector<std::string> Split(std::string_view text, char separator);
std::string Join(const std::vector<std::string>& parts, char separator);

// Reads a decimal number with an optional sign.
inline bool ParseNumber(std::string_view text, int64_t* number) {
  return go_syntax::ParseInt(text, 10, number) == std::errc();
}

// These also accept base prefixes and underscores.
inline bool ParseUnsignedLiteral(std::string_view text, uint64_t* number) {
  return go_syntax::ParseUint(text, 0, number) == std::errc();
}
inline bool ParseSignedLiteral(std::string_view text, int64_t* number) {
  return go_syntax::ParseInt(text, 0, number) == std::errc();
}

// Follows time.ParseDuration. The result is rounded away from zero, because 0 often means "disabled".
bool ParseDuration(std::string_view text, int64_t* ms);

// Checks a URL like etcd's types.NewURLs and rewrites it in the form that Keyway's configuration uses. Returns what is
// wrong with the URL, or an empty string.
std::string NormalizeUrl(std::string* url);

}  // namespace keyway::etcd_flags
