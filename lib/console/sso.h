// SPDX-License-Identifier: Apache-2.0
//
// The options of the console's single sign-on. The browser runs the whole login (web/js/api/sso.js), so the server only
// validates these options, tells them to the pages, and lets the pages connect to the issuer.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace keyway::console {

struct SsoOptions {
  std::string issuer;  // Single sign-on is off if it is empty.
  std::string client_id = "keyway";
  std::vector<std::string> scopes;
  std::string token_endpoint;
};

struct SsoFault {
  std::string_view option;  // The plugin's name for it, such as "sso_issuer".
  std::string_view text;
};

// The other functions require options without faults, whose values need no escaping in a header or in JSON.
std::vector<SsoFault> FindSsoFaults(const SsoOptions& options);

// Returns the origins that the pages must reach, each after a space.
std::string FormatSsoOrigins(const SsoOptions& options);

// Returns a JSON object, or null if single sign-on is off.
std::string FormatSsoJson(const SsoOptions& options);

}  // namespace keyway::console
