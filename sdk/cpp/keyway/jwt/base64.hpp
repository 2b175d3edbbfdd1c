// SPDX-License-Identifier: Apache-2.0
//
// base64url without padding (RFC 4648, section 5), as JSON Web Tokens use it.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "keyway/base64.hpp"

namespace keyway::jwt {

inline std::string ToBase64(std::string_view bytes) { return EncodeBase64Url(bytes); }

// Returns nothing unless `text` is the canonical encoding of some bytes.
inline std::optional<std::string> FromBase64(std::string_view text) {
  std::optional<std::string> bytes = DecodeUnpaddedBase64(text, kBase64Url);
  // The decoder ignores stray trailing bits. A token must have exactly one spelling.
  if (!bytes.has_value() || ToBase64(*bytes) != text) return std::nullopt;
  return bytes;
}

}  // namespace keyway::jwt
