// SPDX-License-Identifier: Apache-2.0
//
// Parsers that accept the same spellings as Go's standard library, with which etcd and etcdctl read their flags.
#pragma once

#include <cstdint>
#include <string_view>
#include <system_error>

namespace keyway::go_syntax {

// Follows strings.TrimSpace.
std::string_view TrimSpace(std::string_view text);

// Follows strconv.ParseBool.
bool ParseBool(std::string_view text, bool* value);

// These follow strconv.ParseUint and strconv.ParseInt. With base 0, the prefixes 0x, 0o, 0b and 0 select the base, and
// underscores may separate digits. They return std::errc() on success, or invalid_argument or result_out_of_range.
std::errc ParseUint(std::string_view text, int base, uint64_t* number);
std::errc ParseInt(std::string_view text, int base, int64_t* number);

// Follows time.ParseDuration.
bool ParseDurationNs(std::string_view text, int64_t* ns);

}  // namespace keyway::go_syntax
