// SPDX-License-Identifier: Apache-2.0
#include "console/sso.h"

#include <algorithm>
#include <cctype>
#include <cstddef>

#include "text/host_port.h"

namespace keyway::console {
namespace {

// RFC 6749, section 3.3, allows these characters in a scope.
bool IsPlainWord(std::string_view text) {
  return !text.empty() && std::ranges::all_of(text, [](unsigned char byte) {
    return byte > ' ' && byte <= '~' && byte != '"' && byte != '\\';
  });
}

std::string_view FindOrigin(std::string_view url) { return url.substr(0, url.find('/', url.find("//") + 2)); }

void CheckSsoUrl(std::string_view option, std::string_view url, std::vector<SsoFault>* faults) {
  const bool is_tls = url.starts_with("https://");
  if ((!is_tls && !url.starts_with("http://")) || !IsPlainWord(url) ||
      url.find_first_of("?#") != std::string_view::npos) {
    faults->push_back({option, "expected a URL without a query, such as https://login.example.com"});
    return;
  }
  const HostPort place = SplitHostPort(FindOrigin(url).substr(url.find("//") + 2));
  // A content security policy cannot name other hosts, such as IPv6 addresses.
  const bool is_host = !place.host.empty() && std::ranges::all_of(place.host, [](unsigned char byte) {
    return std::isalnum(byte) != 0 || byte == '.' || byte == '-';
  });
  if (!is_host || (place.port_text.has_value() && place.port.value_or(0) == 0)) {
    faults->push_back({option, "expected a DNS name or an IPv4 address as the host, and an optional port"});
  } else if (!is_tls && !place.IsLoopback()) {
    faults->push_back({option, "the URL must begin with https://, because logins are sent to it"});
  }
}

std::string FormatWordsJson(const std::vector<std::string>& words) {
  std::string json = "[";
  for (const std::string& word : words)
    json.append(json.size() == 1 ? "\"" : ",\"").append(word).append("\"");
  return json.append("]");
}

}  // namespace

std::vector<SsoFault> FindSsoFaults(const SsoOptions& options) {
  constexpr std::string_view kExpectedWord = "expected one word of ASCII without quotes or backslashes";
  std::vector<SsoFault> faults;
  if (!options.issuer.empty()) {
    CheckSsoUrl("sso_issuer", options.issuer, &faults);
  } else if (options != SsoOptions()) {
    faults.push_back({"sso_issuer", "the other options of single sign-on need the issuer's URL"});
  }
  if (!options.token_endpoint.empty()) CheckSsoUrl("sso_token_endpoint", options.token_endpoint, &faults);
  if (!IsPlainWord(options.client_id)) faults.push_back({"sso_client_id", kExpectedWord});
  if (!std::ranges::all_of(options.scopes, IsPlainWord)) faults.push_back({"sso_scopes", kExpectedWord});
  if (!std::ranges::all_of(options.extra_scopes, IsPlainWord)) {
    faults.push_back({"sso_extra_scopes", kExpectedWord});
  }
  if (options.token != "id" && options.token != "access" && options.token != "both") {
    faults.push_back({"sso_token", "expected id, access or both"});
  } else if (options.is_confidential_client && options.token != "id") {
    faults.push_back({"sso_token", "it has no effect with a confidential client; remove it"});
  }
  if (options.is_confidential_client && !options.token_endpoint.empty()) {
    faults.push_back({"sso_token_endpoint", "a confidential client uses token_url of auth-oidc; remove it"});
  }
  return faults;
}

std::string_view FindSsoScopeWarning(const SsoOptions& options) {
  const auto has = [&options](const char* scope) { return std::ranges::count(options.scopes, scope) != 0; };
  if (!has("offline_access") || has("profile") || has("email") || has("groups")) return "";
  return "the listed scopes replace profile, email and groups, so tokens may lack the claims that the rules "
         "need. To keep the defaults, list offline_access as an extra scope instead";
}

std::string FormatSsoOrigins(const SsoOptions& options) {
  std::string origins;
  if (!options.issuer.empty()) origins.append(" ").append(FindOrigin(options.issuer));
  if (!options.token_endpoint.empty()) origins.append(" ").append(FindOrigin(options.token_endpoint));
  return origins;
}

std::string FormatSsoJson(const SsoOptions& options) {
  if (options.issuer.empty()) return "null";
  std::string json = R"({"issuer":")";
  json.append(options.issuer).append(R"(","client_id":")").append(options.client_id);
  json.append(R"(","token_endpoint":")").append(options.token_endpoint);
  json.append(R"(","token":")").append(options.token);
  json.append(R"(","confidential_client":)").append(options.is_confidential_client ? "true" : "false");
  json.append(R"(,"logout_hint":)").append(options.sends_logout_hint ? "true" : "false");
  json.append(R"(,"scopes":)").append(FormatWordsJson(options.scopes));
  return json.append(R"(,"extra_scopes":)").append(FormatWordsJson(options.extra_scopes)).append("}");
}

}  // namespace keyway::console
