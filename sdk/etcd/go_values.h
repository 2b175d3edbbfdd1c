// SPDX-License-Identifier: Apache-2.0
//
// Parsers for the values of flags. Each accepts the spellings that etcd accepts through Go's standard library.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace keyway::etcd_flags {

std::string_view TrimSpace(std::string_view text);
std::string Lowercase(std::string_view text);

// Splits at `separator`, trims white space around each part, and leaves out empty parts.
std::vector<std::string> Split(std::string_view text, char separator);
std::string Join(const std::vector<std::string>& parts, char separator);

// Follows strconv.ParseBool.
bool ParseBool(std::string_view text, bool* value);

// Follows strconv.Atoi: a decimal number with an optional sign.
bool ParseNumber(std::string_view text, int64_t* number);

// These follow strconv.ParseUint and strconv.ParseInt with base 0: the prefixes 0x, 0o, 0b and 0 select the base, and
// underscores may separate digits.
bool ParseUnsignedLiteral(std::string_view text, uint64_t* number);
bool ParseSignedLiteral(std::string_view text, int64_t* number);

// Follows time.ParseDuration. The result is rounded away from zero, because 0 often means "disabled".
bool ParseDuration(std::string_view text, int64_t* ms);

// Checks a URL like etcd's types.NewURLs and rewrites it in the form that Keyway's configuration uses. Returns what is
// wrong with the URL, or an empty string.
std::string NormalizeUrl(std::string* url);

}  // namespace keyway::etcd_flags
