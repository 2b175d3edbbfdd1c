// SPDX-License-Identifier: Apache-2.0
#include "login.h"

#include <algorithm>
#include <chrono>
#include <string>
#include <string_view>

#include "keyway/error.hpp"
#include "keyway/slice.hpp"

namespace keyway::webhook {
namespace {

// The host limits a session further. This bound only prevents an overflow.
constexpr double kSessionSecondsMax = 1e9;

int32_t FailInvalidResult(kw_error* error, std::string_view reason) {
  return Fail(error, KW_UNAVAILABLE, "the webhook service's result is invalid: ", reason);
}

int32_t ReadLoginIdentity(const nlohmann::json& result, kw_login_result* out, kw_error* error) {
  ServiceIdentity identity;
  const std::string reason = ParseIdentity(result, &identity);
  if (!reason.empty()) return FailInvalidResult(error, reason);
  if (identity.lifetime_ns == 0U)
    return Fail(error, KW_UNAUTHENTICATED, "expired: the webhook service gave the login no lifetime");
  if (identity.name.has_value()) out->name->write(out->name->self, Slice(*identity.name));
  for (const std::string& group : identity.groups) out->groups->write(out->groups->self, Slice(group));
  if (identity.lifetime_ns.has_value()) out->lifetime_ns = *identity.lifetime_ns;
  return KW_OK;
}

}  // namespace

std::string ParseIdentity(const nlohmann::json& result, ServiceIdentity* out) {
  // An absent field reads as null, which is also how Go encodes an empty list.
  const nlohmann::json absent;
  const auto find = [&](const char* key) { return result.contains(key) ? &result[key] : &absent; };
  const nlohmann::json& name = *find("name");
  const nlohmann::json& groups = *find("groups");
  const nlohmann::json& seconds = *find("lifetime_seconds");
  const auto is_string = [](const nlohmann::json& value) { return value.is_string(); };
  if (!name.is_null() && !name.is_string()) return "\"name\" must be a string";
  if (!groups.is_null() && (!groups.is_array() || !std::all_of(groups.begin(), groups.end(), is_string))) {
    return "\"groups\" must be an array of strings";
  }
  if (!seconds.is_null() && !seconds.is_number()) return "\"lifetime_seconds\" must be a number";
  if (name.is_string()) out->name = name.get<std::string>();
  for (const nlohmann::json& group : groups) out->groups.push_back(group.get<std::string>());
  if (seconds.is_number()) {
    out->lifetime_ns =
        static_cast<uint64_t>(std::clamp(seconds.get<double>(), 0.0, kSessionSecondsMax) * 1e9);
  }
  return "";
}

int32_t ForwardLogin(ServiceClient* client, const kw_login& login, kw_login_result* out, kw_error* error) {
  const std::string password(View(login.password));
  if (password.empty()) return Fail(error, KW_UNAUTHENTICATED, "the password is empty");
  const auto timeout =
      std::chrono::ceil<std::chrono::milliseconds>(std::chrono::nanoseconds(login.timeout_ns));
  // A repeated login would use up a one-time password, or count a wrong one twice.
  ServiceReply reply = client->Call({{"kind", "login"},
                                     {"name", std::string(View(login.name))},
                                     {"password", password},
                                     {"address", std::string(View(login.address))},
                                     {"timeout_ms", timeout.count()}},
                                    timeout, ServiceClient::Connection::kNew);
  if (reply.code == KW_INVALID_ARGUMENT) {
    return Fail(error, KW_NOT_FOUND, "the name or the password is not valid UTF-8");
  }
  if (reply.code != KW_OK) return Fail(error, reply.code, std::string_view(reply.error));
  nlohmann::json& result = reply.result;
  if (!result.is_object() || !result["allow"].is_boolean()) {
    return FailInvalidResult(error, "\"allow\" must be true or false");
  }
  if (result["allow"].get<bool>()) return ReadLoginIdentity(result, out, error);
  std::string reason = "the webhook service refused the login";
  if (result["reason"].is_string()) {
    const auto& given = result["reason"].get_ref<const std::string&>();
    // The reason goes to the log, so it is dropped if a careless service has quoted the password.
    if (given.find(password) == std::string::npos) reason += ": " + http::SanitizeServerText(given);
  }
  const bool is_unknown = result["unknown_user"] == true;
  return Fail(error, is_unknown ? KW_NOT_FOUND : KW_UNAUTHENTICATED, std::string_view(reason));
}

}  // namespace keyway::webhook
