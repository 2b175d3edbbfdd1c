// SPDX-License-Identifier: Apache-2.0
//
// The compact form of a signed JSON Web Token (RFC 7519). Needs OpenSSL's libcrypto and nlohmann-json.
#pragma once

#include <cstddef>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "keyway/jwt/base64.hpp"

namespace keyway::jwt {

using Json = nlohmann::json;

// Nothing in it can be trusted before Verify() of signature.hpp has accepted `message` and `signature`.
struct Token {
  Json header, claims;       // Both are objects.
  std::string_view message;  // The signed part. It points into the text that was parsed.
  std::string signature;
};

// Returns nothing if `text` is malformed.
inline std::optional<Token> ParseToken(std::string_view text) {
  const size_t first = text.find('.'), last = text.rfind('.');
  if (first == last) return std::nullopt;
  const auto parse = [](std::string_view part) {
    return Json::parse(FromBase64(part).value_or(""), nullptr, /*allow_exceptions=*/false);
  };
  Token token;
  token.header = parse(text.substr(0, first));
  if (!token.header.is_object()) return std::nullopt;
  token.claims = parse(text.substr(first + 1, last - first - 1));
  std::optional<std::string> signature = FromBase64(text.substr(last + 1));
  if (!token.claims.is_object() || !signature) return std::nullopt;
  token.message = text.substr(0, last);
  token.signature = std::move(*signature);
  return token;
}

// Returns null unless `object` has a string with this name.
inline const std::string* FindString(const Json& object, const char* name) {
  const auto found = object.find(name);
  return found == object.end() ? nullptr : found->get_ptr<const std::string*>();
}

inline std::optional<double> FindNumber(const Json& object, const char* name) {
  const auto found = object.find(name);
  if (found == object.end() || !found->is_number()) return std::nullopt;
  return found->get<double>();
}

}  // namespace keyway::jwt
