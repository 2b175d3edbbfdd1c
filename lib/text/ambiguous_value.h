// SPDX-License-Identifier: Apache-2.0
//
// Recognizes valid values that were probably meant in another way. The configuration, the cluster settings and the flags
// of keywayctl refuse them. Each function returns the reason, with the unambiguous spellings, or nothing.
#pragma once

#include <cctype>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>

#include "keyway/option.h"
#include "text/path_warning.h"

namespace keyway {

// Smaller sizes need a unit. The first is for the limits of quotas and rates, and the second for a share of a disk.
inline constexpr int64_t kBareRuleBytesMin = 1000, kBareDiskBytesMin = 1 << 20;

// Units ignore letter case, so "6M" would be six minutes. In many other programs, it is six months. The text may be in
// quotes.
inline std::optional<std::string> FindAmbiguousDuration(std::string_view text) {
  constexpr size_t kNone = std::string_view::npos;
  for (size_t at = text.find('M'); at != kNone; at = text.find('M', at + 1)) {
    if (at + 1 < text.size() && std::isalpha(static_cast<unsigned char>(text[at + 1])) != 0) continue;
    if (text.find_first_of("0123456789") > at) continue;
    return std::string(text) +
           " is ambiguous, because M could mean minutes or months. Write m for minutes, or 30d for a month";
  }
  return std::nullopt;
}

// `text` is a valid size, which may be in quotes. A small number without a unit was probably meant to have one.
inline std::optional<std::string> FindAmbiguousSize(std::string_view text, int64_t bytes,
                                                    int64_t bare_bytes_min) {
  const size_t last = text.find_last_not_of("\"' \t");
  if (bytes == 0 || bytes >= bare_bytes_min || std::isalpha(static_cast<unsigned char>(text[last])) != 0)
    return std::nullopt;
  const std::string number = std::to_string(bytes);
  return number + " is ambiguous, because it has no unit. Write " + number +
         "B for bytes, or use a unit such as " + number + "MiB or " + number + "GiB";
}

// Checks a valid value of an option of this type. Paths are left to FindAmbiguousPath().
inline std::optional<std::string> FindAmbiguousQuantity(const char* type_name, std::string_view text,
                                                        const std::string& base_units) {
  constexpr int64_t kDiskBytesMin = int64_t{1} << 40;
  kw_option_type type = {};
  int64_t number = 0;
  if (kw_parse_option_type(type_name, &type) == 0 || kw_parse_int(kw_text(base_units.c_str()), &number) == 0)
    return std::nullopt;
  if (type.kind == KW_OPTION_DURATION) return FindAmbiguousDuration(text);
  // Other sizes have a minimum that reveals a missing unit, or may well be small.
  const bool is_disk_size = type.kind == KW_OPTION_BYTES && type.min == 0 && type.max >= kDiskBytesMin;
  return is_disk_size ? FindAmbiguousSize(text, number, kBareDiskBytesMin) : std::nullopt;
}

// A path must not start with "~" or a variable. Further inside, a "$" is taken as it is written if that file or directory
// exists. `is_path` is that of ExtractPath().
inline std::optional<std::string> FindAmbiguousPath(std::string_view value, bool is_path = true) {
  const std::string_view path = ExtractPath(value, is_path);
  std::string_view part = FindUnexpandedPart(path);
  while (!part.empty() && part.data() != path.data()) {
    const auto part_end = static_cast<size_t>(part.data() - path.data()) + part.size();
    const std::string_view entry = path.substr(0, path.find('/', part_end));
    if (std::error_code ignored; !std::filesystem::exists(entry, ignored)) break;
    part = FindUnexpandedPart(path.substr(entry.size()));
  }
  if (part.empty()) return std::nullopt;
  const char* const literal = part.data() != path.data() ? "create it first"
                              : part.starts_with('~')    ? "put ./ before it"
                                                         : "create it first, and put ./ before it";
  return std::string(value) + " is ambiguous, because \"" + std::string(part) +
         "\" is not expanded. Write the full path, and move any files that an earlier release has put under "
         "the literal "
         "name. To use that name, " +
         literal;
}

}  // namespace keyway
