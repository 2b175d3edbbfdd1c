// SPDX-License-Identifier: Apache-2.0
#include "jwt.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base64.h"

namespace keyway::auth_password {
namespace {

using Json = nlohmann::json;

constexpr double kNsPerSecond = 1e9;

// Returns a value that is not an object if `part` is malformed.
Json ReadPart(std::string_view part) {
  return Json::parse(FromBase64(part).value_or(""), nullptr, /*allow_exceptions=*/false);
}

const std::string* FindString(const Json& object, const char* name) {
  const auto found = object.find(name);
  return found == object.end() ? nullptr : found->get_ptr<const std::string*>();
}

std::optional<double> FindNumber(const Json& object, const char* name) {
  const auto found = object.find(name);
  if (found == object.end() || !found->is_number()) return std::nullopt;
  return found->get<double>();
}

}  // namespace

std::string IssueJwt(const JwtKeys& keys, std::string_view name, uint64_t revision, uint64_t expires_s) {
  const Json head = {{"alg", std::string(keys.method_name())}, {"typ", "JWT"}};
  const Json claims = {{"exp", expires_s}, {"revision", revision}, {"username", std::string(name)}};
  std::string message;
  try {
    message = ToBase64(head.dump()) + "." + ToBase64(claims.dump());
  } catch (const Json::type_error&) {
    return "";  // The name is not UTF-8. Replacing its bytes could produce the name of another user.
  }
  const std::string signature = keys.Sign(message);
  return signature.empty() ? "" : message + "." + ToBase64(signature);
}

std::string JudgeJwt(const JwtKeys& keys, std::string_view token, uint64_t wall_ns, TokenUser* out) {
  constexpr const char* kMalformed = "other: the token is not a JWT";
  const size_t first = token.find('.'), last = token.rfind('.');
  if (first == last) return kMalformed;
  const std::optional<std::string> signature = FromBase64(token.substr(last + 1));
  const Json head = ReadPart(token.substr(0, first));
  if (!signature || !head.is_object()) return kMalformed;
  // A token never says by which method it is to be judged.
  const std::string* const method = FindString(head, "alg");
  if (method == nullptr || *method != keys.method_name())
    return "other: the token's algorithm is not jwt_method";
  if (!keys.IsSignature(token.substr(0, last), *signature)) return "other: the token's signature is invalid";
  const Json claims = ReadPart(token.substr(first + 1, last - first - 1));
  if (!claims.is_object()) return kMalformed;

  const double now_s = static_cast<double>(wall_ns) / kNsPerSecond;
  const std::optional<double> begin = FindNumber(claims, "nbf");
  if (!begin && claims.contains("nbf")) return "other: the nbf claim is not a number";
  if (begin && now_s < *begin) return "not_yet_valid: the nbf claim is in the future";
  const std::optional<double> end = FindNumber(claims, "exp");
  if (!end && claims.contains("exp")) return "other: the exp claim is not a number";
  if (end && now_s >= *end) return "expired: the exp claim is in the past";
  const std::string* const name = FindString(claims, "username");
  const std::optional<double> revision = FindNumber(claims, "revision");
  constexpr double kRevisionEnd = 9.2e18;
  if (name == nullptr || !revision || *revision < 1 || *revision > kRevisionEnd) {
    return "no_identity: the username or revision claim is missing or invalid";
  }
  const double left_s = end ? *end - now_s : 1e9;
  const auto holds_ns = static_cast<uint64_t>(std::min(left_s * kNsPerSecond, double{kHoldsNsMax}));
  *out = {*name, static_cast<uint64_t>(*revision), holds_ns};
  return "";
}

}  // namespace keyway::auth_password
