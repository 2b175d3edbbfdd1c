// SPDX-License-Identifier: Apache-2.0
#include "claims.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

#include "keyway/jwt/signature.hpp"

namespace keyway::auth_oidc {
namespace {

using jwt::Json;

// Quotes a value that the client has chosen, shortened and in printable ASCII.
std::string Quote(const std::string* maybe_text) {
  if (maybe_text == nullptr) return "(none)";
  std::string text = maybe_text->substr(0, 80);
  std::ranges::replace_if(text, [](unsigned char byte) { return byte < 0x20 || byte > 0x7e; }, '?');
  return std::string(1, '"').append(text).append("\"");
}

// Returns the claim at a path such as "realm_access.roles", or null. Claim names may contain dots themselves, as in
// "kubernetes.io.namespace", so the longest name is tried first.
const Json* FindClaim(const Json& object, std::string_view path) {
  for (size_t end = path.size(); end != 0 && end != std::string_view::npos; end = path.rfind('.', end - 1)) {
    const auto found = object.find(std::string(path.substr(0, end)));
    if (found == object.end()) continue;
    if (end == path.size()) return &*found;
    if (const Json* const nested = FindClaim(*found, path.substr(end + 1))) return nested;
  }
  return nullptr;
}

// Reads a string or an array of strings. A missing claim is an empty list. Returns false for any other type.
bool ReadStrings(const Json* maybe_claim, std::vector<std::string>* out) {
  if (maybe_claim == nullptr || maybe_claim->is_null()) return true;
  if (!maybe_claim->is_string() && !maybe_claim->is_array()) return false;
  for (const Json& element : *maybe_claim) {  // A string iterates over itself.
    if (!element.is_string()) return false;
    out->push_back(element.get<std::string>());
  }
  return true;
}

// Returns whether the claim, or an element of it, is this string, boolean or number.
bool HasValue(const Json* maybe_claim, std::string_view value) {
  if (maybe_claim == nullptr || maybe_claim->is_object()) return false;
  return std::any_of(maybe_claim->begin(), maybe_claim->end(), [value](const Json& element) {
    if (element.is_string()) return element.get_ref<const std::string&>() == value;
    return (element.is_boolean() || element.is_number()) && element.dump() == value;
  });
}

std::string CheckAudience(const Options& options, const Json& claims) {
  std::vector<std::string> audiences;
  if (!ReadStrings(FindClaim(claims, "aud"), &audiences) || audiences.empty()) {
    return "other: the aud claim is missing or invalid";
  }
  if (std::ranges::find_first_of(audiences, options.audiences) != audiences.end()) return "";
  return "other: the token is for the audience " + Quote(audiences.data()) + ", which is not in `audiences`";
}

std::string ReadTimes(const Json& claims, Identity* out) {
  const std::optional<double> expires_s = jwt::FindNumber(claims, "exp");
  if (!expires_s) return "other: the exp claim is missing or not a number";
  out->expires_s = *expires_s;
  for (const char* name : {"nbf", "iat"}) {
    const std::optional<double> from_s = jwt::FindNumber(claims, name);
    if (!from_s && claims.contains(name)) return std::string("other: the ") + name + " claim is not a number";
    out->valid_from_s = std::max(out->valid_from_s, from_s.value_or(0));
  }
  return "";
}

// A service account token has no groups claim. Kubernetes derives the same two groups from it.
void AddServiceAccountGroups(const Json& claims, std::vector<std::string>* groups) {
  const Json* const space = FindClaim(claims, "kubernetes.io.namespace");
  const std::string* const subject = jwt::FindString(claims, "sub");
  if (space == nullptr || !space->is_string() || subject == nullptr) return;
  const auto& name = space->get_ref<const std::string&>();
  if (!subject->starts_with(std::string("system:serviceaccount:").append(name).append(":"))) return;
  groups->emplace_back("system:serviceaccounts");
  groups->push_back(std::string("system:serviceaccounts:").append(name));
}

std::string FormatSeconds(double seconds) {
  return std::to_string(static_cast<int64_t>(std::clamp(seconds, 0.0, 1e15))).append(" s");
}

}  // namespace

std::string CheckIssuer(const Options& options, const jwt::Token& token) {
  const std::string* const issuer = jwt::FindString(token.claims, "iss");
  if (issuer != nullptr && *issuer == options.issuer) return "";
  return "other: the token's issuer is " + Quote(issuer) + ", not " + Quote(&options.issuer);
}

std::string CheckHeader(const Options& options, const jwt::Token& token) {
  const std::string* const algorithm = jwt::FindString(token.header, "alg");
  if (algorithm == nullptr || std::ranges::find(options.algorithms, *algorithm) == options.algorithms.end()) {
    return "other: the token's algorithm " + Quote(algorithm) + " is not in `algorithms`";
  }
  // RFC 7515, section 4.1.11: a recipient must refuse extensions that it does not know.
  return token.header.contains("crit") ? "other: the token has critical header extensions" : "";
}

std::string CheckSignature(const jwt::Token& token, const std::vector<jwt::PublicKey>& keys) {
  const jwt::Method* const method = jwt::FindMethod(*jwt::FindString(token.header, "alg"));
  const std::string* const id = jwt::FindString(token.header, "kid");
  bool has_key = false;
  for (const jwt::PublicKey& key : keys) {
    if (method == nullptr || (id != nullptr && !key.id.empty() && key.id != *id)) continue;
    if (!key.algorithm.empty() && key.algorithm != method->name) continue;
    if (!jwt::Fits(*method, key.key.get())) continue;
    if (jwt::Verify(*method, key.key.get(), token.message, token.signature)) return "";
    has_key = true;
  }
  if (has_key) return "other: the token's signature is invalid";
  return "unknown_ca: the issuer has no key with the ID " + Quote(id) + " for the token's algorithm";
}

std::string ReadIdentity(const Options& options, const Json& claims, Identity* out) {
  if (std::string reason = CheckAudience(options, claims); !reason.empty()) return reason;
  if (std::string reason = ReadTimes(claims, out); !reason.empty()) return reason;
  for (const std::string& rule : options.required_claims) {
    const std::string path = rule.substr(0, rule.find('='));
    if (!HasValue(FindClaim(claims, path),
                  std::string_view(rule).substr(std::min(path.size() + 1, rule.size())))) {
      return "other: the claim " + Quote(&path) + " does not have the required value";
    }
  }
  const Json* const name = FindClaim(claims, options.name_claim);
  if (name != nullptr && name->is_string()) out->name = name->get<std::string>();
  if (out->name.empty() || out->name.size() > sizeof(kw_principal::name) ||
      out->name.find('\0') != std::string::npos) {
    return "no_identity: the claim " + Quote(&options.name_claim) + " must be a text of 1 to 248 bytes";
  }
  const Json* const is_verified = FindClaim(claims, "email_verified");
  if (options.name_claim == "email" && is_verified != nullptr && !HasValue(is_verified, "true")) {
    return "no_identity: the issuer has not verified the email address";
  }
  if (!ReadStrings(FindClaim(claims, options.groups_claim), &out->groups)) {
    return "no_identity: the claim " + Quote(&options.groups_claim) +
           " must be a string or an array of strings";
  }
  AddServiceAccountGroups(claims, &out->groups);
  return "";
}

std::string CheckTimes(const Options& options, const Identity& identity, double now_s) {
  if (now_s >= identity.expires_s) {
    return "expired: the token expired " + FormatSeconds(now_s - identity.expires_s) + " ago";
  }
  if (identity.valid_from_s > now_s + static_cast<double>(options.clock_skew_ms) / 1000) {
    return "not_yet_valid: the token becomes valid in " + FormatSeconds(identity.valid_from_s - now_s) +
           "; synchronize the clocks of the issuer and the members";
  }
  return "";
}

}  // namespace keyway::auth_oidc
