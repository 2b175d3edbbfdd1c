// SPDX-License-Identifier: Apache-2.0
//
// The checks of a token, without I/O. Each function returns the reason for a refusal, or an empty text. A reason starts
// with one of the words that keyway/authenticator.h lists, and never quotes the token.
#pragma once

#include <string>
#include <vector>

#include "keyway/jwt/key_set.hpp"
#include "keyway/jwt/token.hpp"
#include "options.h"

namespace keyway::auth_oidc {

// The contents of a token whose signature and claims are valid. The times are in seconds since 1970.
struct Identity {
  std::string name;
  std::vector<std::string> groups;
  double valid_from_s = 0, expires_s = 0;
};

std::string CheckIssuer(const Options& options, const jwt::Token& token);
std::string CheckHeader(const Options& options, const jwt::Token& token);
// The token must have passed CheckHeader().
std::string CheckSignature(const jwt::Token& token, const std::vector<jwt::PublicKey>& keys);
// The token must have passed CheckSignature(), so the client may see the reasons of the next two functions.
std::string ReadIdentity(const Options& options, const jwt::Json& claims, Identity* out);
std::string CheckTimes(const Options& options, const Identity& identity, double now_s);

}  // namespace keyway::auth_oidc
