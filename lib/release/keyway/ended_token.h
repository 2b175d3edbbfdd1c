// SPDX-License-Identifier: Apache-2.0
//
// A token that a logout has ended, as a replicated rule. api-etcd writes the rule, and the host refuses the token.
//
//   name   hex(SHA-256(token))
//   value  until_ms " " user
#pragma once

#include <charconv>
#include <cstdint>
#include <string>
#include <string_view>

#include "keyway/features.h"

namespace keyway {

// This kind shares its numbers with the KW_RULE_ constants. It is not part of the plugin ABI.
inline constexpr uint32_t kRuleEndedToken = 10;

// Release 0.8 stores the rule, but does not enforce it.
inline constexpr Feature kFeatureLogout = {"logout", 9};

// The sessions that the host issues for login plugins start with this text. See host/auth/login_session.h.
inline constexpr std::string_view kLoginSessionPrefix = "kws1.";

struct EndedToken {
  uint64_t until_ms = 0;  // Since 1970. The token has expired by then, so the rule may be removed.
  std::string_view user;
};

inline std::string EncodeEndedToken(const EndedToken& rule) {
  return std::to_string(rule.until_ms).append(" ").append(rule.user);
}

// The result points into `value`.
inline EndedToken DecodeEndedToken(std::string_view value) {
  EndedToken rule;
  std::from_chars(value.data(), value.data() + value.size(), rule.until_ms);
  rule.user = value.substr(value.find(' ') + 1);
  return rule;
}

}  // namespace keyway
