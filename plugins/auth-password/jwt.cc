// SPDX-License-Identifier: Apache-2.0
#include "jwt.h"

#include <algorithm>
#include <optional>

#include "keyway/jwt/token.hpp"

namespace keyway::auth_password {
namespace {

using jwt::FindNumber;
using jwt::FindString;
using jwt::Json;

constexpr double kNsPerSecond = 1e9;
constexpr const char* kExpired = "expired: the exp claim is in the past";

}  // namespace

std::string IssueJwt(const JwtKeys& keys, std::string_view name, uint64_t revision, uint64_t expires_s) {
  const Json head = {{"alg", std::string(keys.method_name())}, {"typ", "JWT"}};
  const Json claims = {{"exp", expires_s}, {"revision", revision}, {"username", std::string(name)}};
  std::string message;
  try {
    message = jwt::ToBase64(head.dump()) + "." + jwt::ToBase64(claims.dump());
  } catch (const Json::type_error&) {
    return "";  // The name is not UTF-8. Replacing its bytes could produce the name of another user.
  }
  const std::string signature = keys.Sign(message);
  return signature.empty() ? "" : message + "." + jwt::ToBase64(signature);
}

std::string JudgeJwt(const JwtKeys& keys, std::string_view token, uint64_t wall_ns, TokenUser* out) {
  const std::optional<jwt::Token> parsed = jwt::ParseToken(token);
  if (!parsed) return "other: the token is not a JWT";
  // A token never says by which method it is to be judged.
  const std::string* const method = FindString(parsed->header, "alg");
  if (method == nullptr || *method != keys.method_name())
    return "other: the token's algorithm is not jwt_method";
  if (!keys.IsSignature(parsed->message, parsed->signature)) return "other: the token's signature is invalid";
  out->is_signed_here = true;
  const Json& claims = parsed->claims;

  const double now_s = static_cast<double>(wall_ns) / kNsPerSecond;
  const std::optional<double> begin = FindNumber(claims, "nbf");
  if (!begin && claims.contains("nbf")) return "other: the nbf claim is not a number";
  if (begin && now_s < *begin) return "not_yet_valid: the nbf claim is in the future";
  const std::optional<double> end = FindNumber(claims, "exp");
  if (!end && claims.contains("exp")) return "other: the exp claim is not a number";
  const double end_s = end.value_or(0);  // As in etcd, 0 means that the token does not expire.
  const bool is_expired = end_s != 0 && now_s >= end_s;
  const std::string* const name = FindString(claims, "username");
  const std::optional<double> revision = FindNumber(claims, "revision");
  constexpr double kRevisionEnd = 9.2e18;
  if (name == nullptr || !revision || *revision < 1 || *revision > kRevisionEnd) {
    return is_expired ? kExpired : "no_identity: the username or revision claim is missing or invalid";
  }
  *out = {*name, static_cast<uint64_t>(*revision), kHoldsNsMax, true};
  out->is_expired = is_expired;
  if (is_expired) return kExpired;
  const double left_s = end_s != 0 ? end_s - now_s : 1e9;
  out->holds_ns = static_cast<uint64_t>(std::min(left_s * kNsPerSecond, double{kHoldsNsMax}));
  constexpr double kLifetimeMaxS = 1e9;
  if (end_s != 0) out->lifetime_ns = 1 + static_cast<uint64_t>(std::min(left_s, kLifetimeMaxS) * kNsPerSecond);
  return "";
}

}  // namespace keyway::auth_password
