// SPDX-License-Identifier: Apache-2.0
//
// JwtKeys: what signs a JWT and what tells whether a signature is good (RFC 7518), read from files. Immutable.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "keyway/jwt/signature.hpp"

namespace keyway::auth_password {

// The contents of the files; empty where none is configured.
struct KeyTexts {
  std::string public_key, private_key;
  bool operator==(const KeyTexts&) const = default;
};

class JwtKeys {
 public:
  // Of HS... the bytes of `private_key` are the secret, else both are PEM, and the public key may be a
  // certificate. NULL: `*why` says what is wrong with them, and `*is_public` whose fault it is.
  static std::shared_ptr<const JwtKeys> Make(std::string_view method_name, const KeyTexts& texts,
                                             std::string* why, bool* is_public);

  std::string_view method_name() const;
  bool can_sign() const { return private_key_ != nullptr; }
  // Describes how the key falls short of the size that RFC 7518 requires. Empty if it does not.
  const std::string& weakness() const { return weakness_; }
  // Empty if OpenSSL cannot.
  std::string Sign(std::string_view message) const;
  bool IsSignature(std::string_view message, std::string_view signature) const;

 private:
  explicit JwtKeys(const jwt::Method& method) : method_(method) {}

  const jwt::Method& method_;
  jwt::KeyPtr private_key_;  // NULL: this member can only look at tokens.
  jwt::KeyPtr public_key_;   // NULL of HS...
  std::string weakness_;
};

}  // namespace keyway::auth_password
