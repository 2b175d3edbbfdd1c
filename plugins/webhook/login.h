// SPDX-License-Identifier: Apache-2.0
//
// Passes a login to the service. docs/extend/webhook.md defines the JSON.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "keyway/authenticator.h"
#include "service_client.h"

namespace keyway::webhook {

struct ServiceIdentity {
  std::optional<std::string> name;
  std::vector<std::string> groups;
  std::optional<uint64_t> lifetime_ns;  // 0 means that the credential has expired.
};

// Reads the result of an accepted login or token. Returns an error text, or an empty one.
std::string ParseIdentity(const nlohmann::json& result, ServiceIdentity* out);

// Implements kw_authenticator.login.
int32_t ForwardLogin(ServiceClient* client, const kw_login& login, kw_login_result* out, kw_error* error);

}  // namespace keyway::webhook
