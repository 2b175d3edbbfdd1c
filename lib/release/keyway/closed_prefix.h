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

struct ClosedPrefix {
  bool is_purged = false;
  int64_t revision = 0;  // The store's revision when the prefix was closed.
};

// The slash keeps a prefix such as /registry/pods from also covering /registry/podtemplates.
constexpr bool IsClosablePrefix(std::string_view prefix) { return prefix.ends_with('/'); }

inline std::string EncodeClosedPrefix(const ClosedPrefix& rule) {
  return std::string(rule.is_purged ? kPurgePrefixValue : kClosePrefixValue) +
         " revision=" + std::to_string(rule.revision);
}

// Unknown words are ignored, so every stored value closes its prefix.
inline ClosedPrefix DecodeClosedPrefix(std::string_view value) {
  constexpr std::string_view kRevision = " revision=";
  ClosedPrefix rule = {.is_purged = value.substr(0, value.find(' ')) == kPurgePrefixValue};
  if (const size_t at = value.find(kRevision); at != std::string_view::npos) {
    std::from_chars(value.data() + at + kRevision.size(), value.data() + value.size(), rule.revision);
  }
  return rule;
}

}  // namespace keyway
