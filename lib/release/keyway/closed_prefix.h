// SPDX-License-Identifier: Apache-2.0
//
// The value of a rule of the kind KW_RULE_CLOSED_PREFIX, which the kernel, the plugins and the tools all read.
#pragma once

#include <charconv>
#include <cstdint>
#include <string>
#include <string_view>

namespace keyway {

// The values of a request that sets the rule.
inline constexpr std::string_view kClosePrefixValue = "closed";
inline constexpr std::string_view kPurgePrefixValue = "purged";

// The gRPC metadata with which Keyway's tools and the console read and watch a range that is wider than a closed prefix.
inline constexpr std::string_view kAcceptClosedHeader = "keyway-accept-closed";

struct ClosedPrefix {
  bool is_purged = false;
  int64_t revision = 0;  // The store's revision when the prefix was closed.
  int64_t purge_revision =
      0;  // The revision that deleted its keys. It is 0 if it had none, and below cluster version 9.
};

// The slash keeps a prefix such as /registry/pods from also covering /registry/podtemplates.
constexpr bool IsClosablePrefix(std::string_view prefix) { return prefix.ends_with('/'); }

inline std::string EncodeClosedPrefix(const ClosedPrefix& rule) {
  return std::string(rule.is_purged ? kPurgePrefixValue : kClosePrefixValue) +
         " revision=" + std::to_string(rule.revision) +
         (rule.purge_revision == 0 ? "" : " purged_at=" + std::to_string(rule.purge_revision));
}

// Unknown words are ignored, so every stored value closes its prefix.
inline ClosedPrefix DecodeClosedPrefix(std::string_view value) {
  const auto read_number = [value](std::string_view name) {
    int64_t number = 0;
    if (const size_t at = value.find(name); at != std::string_view::npos) {
      std::from_chars(value.data() + at + name.size(), value.data() + value.size(), number);
    }
    return number;
  };
  return {.is_purged = value.substr(0, value.find(' ')) == kPurgePrefixValue,
          .revision = read_number(" revision="),
          .purge_revision = read_number(" purged_at=")};
}

}  // namespace keyway
