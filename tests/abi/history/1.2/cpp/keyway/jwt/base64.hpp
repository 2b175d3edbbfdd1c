// SPDX-License-Identifier: Apache-2.0
//
// base64url without padding (RFC 4648, section 5), as JSON Web Tokens use it. Needs OpenSSL's libcrypto.
#pragma once

#include <openssl/evp.h>

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>

namespace keyway::jwt {

// OpenSSL has only the standard alphabet with padding, so both functions translate.
inline std::string ToBase64(std::string_view bytes) {
  std::string text((bytes.size() + 2) / 3 * 4 + 1, '\0');  // OpenSSL appends a terminator.
  EVP_EncodeBlock(reinterpret_cast<unsigned char*>(text.data()),
                  reinterpret_cast<const unsigned char*>(bytes.data()), static_cast<int>(bytes.size()));
  text.resize((bytes.size() * 4 + 2) / 3);
  std::ranges::replace(text, '+', '-');
  std::ranges::replace(text, '/', '_');
  return text;
}

// Returns nothing unless `text` is the canonical encoding of some bytes.
inline std::optional<std::string> FromBase64(std::string_view text) {
  std::string standard(text);
  std::ranges::replace(standard, '-', '+');
  std::ranges::replace(standard, '_', '/');
  standard.resize((text.size() + 3) / 4 * 4, 'A');
  std::string bytes(standard.size() / 4 * 3, '\0');
  if (EVP_DecodeBlock(reinterpret_cast<unsigned char*>(bytes.data()),
                      reinterpret_cast<const unsigned char*>(standard.data()),
                      static_cast<int>(standard.size())) < 0) {
    return std::nullopt;
  }
  bytes.resize(text.size() * 3 / 4);
  // OpenSSL tolerates spaces, padding and stray trailing bits. A token must have exactly one spelling.
  if (ToBase64(bytes) != text) return std::nullopt;
  return bytes;
}

}  // namespace keyway::jwt
