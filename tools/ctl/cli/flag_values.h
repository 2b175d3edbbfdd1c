// SPDX-License-Identifier: Apache-2.0
//
// The values of keywayctl's flags: Go's spellings with etcdctl's error texts, and a few spellings of its own.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "go_syntax/values.h"

namespace keyway::ctl {

// The longest duration, about 31 years. It can be added to the current time without overflow.
inline constexpr std::chrono::nanoseconds kNoTimeLimit{1'000'000'000'000'000'000};

// Reads a duration of keyway/option.h, which may also be negative. A number without a unit counts seconds, and
// durations are capped at kNoTimeLimit. Under the names of etcd's tools, only time.ParseDuration's syntax is valid.
// Returns false if the text is malformed, ambiguous or outside Go's range.
bool ParseDuration(std::string_view text, std::chrono::nanoseconds* out);

// Reads an integer with Go's base prefixes (0x, 0o, 0b, 0) and underscores. Returns strconv's error text, or "".
std::string ParseIntegerLiteral(const std::string& text, int64_t* out);

// Reads a size of keyway/option.h.
bool ParseByteSize(const std::string& text, int64_t* bytes);

enum class NumberUnit : uint8_t { kNone, kBytes, kSeconds };

// Reads a size or duration where etcdctl takes only a number of `unit`. It fails under the names of etcd's tools.
bool ParseWithUnit(std::string_view text, NumberUnit unit, int64_t* out);

// Returns why ParseDuration() or ParseWithUnit() has refused a duration: its ambiguity, or else `etcd_text`.
std::string ExplainBadDuration(std::string_view text, const std::string& etcd_text);

// Reads a boolean as strconv.ParseBool does. Returns strconv's error text, or "".
std::string ParseBool(const std::string& text, bool* out);

// Splits comma-separated values as pflag does. Each item loses its surrounding whitespace and CSV quotes, and empty
// items are dropped.
std::vector<std::string> SplitList(std::string_view text);

using go_syntax::TrimSpace;

}  // namespace keyway::ctl
