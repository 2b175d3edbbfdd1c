// SPDX-License-Identifier: Apache-2.0
//
// The sessions that the host issues for login plugins. A session is a signed token, so no member stores it.
//
//   token  "kws1." base64url(body) "." hex(HMAC-SHA256(the cluster's token key, bytes source | "kws1." base64url(body)))
//   body   varint issued_ms | varint expires_ms | u8 has_all_groups | bytes name | group...
//   group  varint shared_prefix | varint shared_suffix | bytes middle
//
// The groups are sorted, and each shares its ends with the previous one, so an LDAP name takes about ten bytes. `source`
// names the login plugin, so that another plugin's rules never apply to the session.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/ended_token.h"

namespace keyway {

struct LoginSession {
  uint64_t issued_ms = 0, expires_ms = 0;  // Since 1970.
  bool has_all_groups = true;
  std::string name;
  std::vector<std::string> groups;
};

// Implements RFC 2104, because keywayd links no cryptographic library.
std::string HmacSha256Hex(std::string_view key, std::string_view message);

std::string EncodeLoginSession(LoginSession session, std::string_view source, std::string_view token_key);

// Returns nothing unless the token was issued for this source and key. The caller checks the expiry.
std::optional<LoginSession> DecodeLoginSession(std::string_view token, std::string_view source,
                                               std::string_view token_key);

}  // namespace keyway
