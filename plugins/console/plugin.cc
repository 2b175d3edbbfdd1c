// SPDX-License-Identifier: Apache-2.0
//
// The plugin "console" offers the web console to the API plugins as an HTTP handler.
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "console/site.h"
#include "console/sso.h"
#include "keyway/config.hpp"
#include "keyway/entry.hpp"
#include "keyway/http.h"
#include "keyway/lifecycle.hpp"
#include "keyway/log.hpp"
#include "keyway/slice.hpp"

namespace keyway::console {
namespace {

SsoOptions ReadSsoOptions(const ConfigReader& config) {
  return {.issuer = config.String("sso_issuer"),
          .client_id = config.String("sso_client_id", SsoOptions().client_id),
          .scopes = config.Strings("sso_scopes"),
          .extra_scopes = config.Strings("sso_extra_scopes"),
          .token_endpoint = config.String("sso_token_endpoint"),
          .token = config.String("sso_token", SsoOptions().token),
          .is_confidential_client = config.Bool("sso_confidential_client"),
          .sends_logout_hint = config.Bool("sso_logout_hint")};
}

class ConsolePlugin {
 public:
  ConsolePlugin(const kw_host* host, const SiteOptions& options)
      : host_(host), scope_warning_(FindSsoScopeWarning(options.sso)), site_(options) {
    for (const Header& header : site_.headers()) headers_.push_back({header.name, Slice(header.value)});
    table_ = {.size = sizeof(kw_http_handler),
              .caps = 0,
              .mount_path = kMountPath,
              .headers = headers_.data(),
              .header_count = headers_.size(),
              .handle = Handle,
              .confines_pages = ConfinesPages};
  }

  static void Check(const OptionCheck& check) {
    for (const SsoFault& fault : FindSsoFaults(ReadSsoOptions(check))) {
      check.Fault(fault.option, std::string(fault.text));
    }
  }
  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<ConsolePlugin>* out,
                        kw_error*) {
    *out = std::make_unique<ConsolePlugin>(host,
                                           SiteOptions{.is_read_only = config.Bool("read_only"),
                                                       .secret_prefixes = config.Strings("secret_prefixes"),
                                                       .sso = ReadSsoOptions(config)});
    return KW_OK;
  }
  int32_t Start(kw_error*) {
    if (!scope_warning_.empty()) {
      Logger(host_).Warn("sso_default_scopes_replaced",
                         {{"reason", scope_warning_}, {"use", "sso_extra_scopes"}});
    }
    return KW_OK;
  }
  void Stop() {}

  static const void* Get(std::string_view) { return nullptr; }

  // Lifecycle serves one table for all instances, but the headers in this table depend on the options.
  static int32_t CreateInstance(const kw_host* host, const kw_config_item* items, size_t item_count,
                                kw_plugin** out, kw_error* error) noexcept {
    const int32_t code = Lifecycle<ConsolePlugin>::Create(host, items, item_count, out, error);
    if (code == KW_OK) (*out)->get = GetTable;
    return code;
  }

 private:
  static const void* GetTable(kw_plugin* plugin, const char* interface_id) noexcept {
    return std::string_view(interface_id) == KW_HTTP_HANDLER ? &SelfOf<ConsolePlugin>(plugin).table_
                                                             : nullptr;
  }
  static void Handle(kw_plugin* plugin, const kw_http_request* request,
                     const kw_http_responder* responder) noexcept {
    const Decision decision =
        SelfOf<ConsolePlugin>(plugin).site_.Route(View(request->method), View(request->path));
    const kw_http_response response = {
        .size = sizeof(kw_http_response),
        .status = static_cast<uint32_t>(decision.status),
        .content_type = Slice(decision.content_type),
        .body = Slice(decision.body),
        .forward_to = Slice(decision.maybe_route == nullptr ? "" : decision.maybe_route->json_path)};
    responder->respond(responder->self, &response);
  }
  // A read-only console's pages could otherwise write through /v3/, which has the same origin.
  static int32_t ConfinesPages(kw_plugin* plugin) noexcept {
    return SelfOf<ConsolePlugin>(plugin).site_.is_read_only() ? 1 : 0;
  }

  const kw_host* const host_;
  const std::string_view scope_warning_;
  const Site site_;
  std::vector<kw_field> headers_;
  kw_http_handler table_ = {};
};

constexpr const char* kProvides[] = {KW_HTTP_HANDLER, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, nullptr};
constexpr kw_config_field kFields[] = {
    {"read_only", "bool", "false",
     "Refuse every change that comes from the console's pages, whatever the user's permissions. Other "
     "clients "
     "are not affected."},
    {"secret_prefixes", "strings", "[]",
     "Key prefixes whose values the console masks until the user asks to see them. /registry/secrets/ is "
     "always masked. Masking does not replace permissions."},
    {"sso_issuer", "string", "",
     "URL of the OpenID Connect issuer that the login page redirects to. Use the issuer of an auth-oidc "
     "section. "
     "Empty turns single sign-on off."},
    {"sso_client_id", "string", "keyway",
     "ID of the console's client at the issuer. It must be one of the audiences of auth-oidc."},
    {"sso_scopes", "strings", "[]",
     "Scopes to request besides openid. They replace the default, which is profile, email and groups, where "
     "the issuer offers them."},
    {"sso_extra_scopes", "strings", "[]",
     "Scopes to request in addition to sso_scopes or its default, such as offline_access."},
    {"sso_token", "enum(id|access|both)", "id",
     "The token that logs in: the ID token, the access token, or both. With both, auth-oidc fetches missing "
     "claims from its userinfo_url."},
    {"sso_confidential_client", "bool", "false",
     "Let the member complete the login with the client secret of auth-oidc, as Google requires."},
    {"sso_logout_hint", "bool", "false",
     "Put the ID token into the link to the issuer's logout page, as Okta requires."},
    {"sso_token_endpoint", "string", "",
     "URL of the issuer's token endpoint. It is needed only if its origin differs from the issuer's."},
};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor =
      Describe<ConsolePlugin>({"console", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kFields);
  descriptor.abi_minor = 2;
  descriptor.create = ConsolePlugin::CreateInstance;
  return descriptor;
}();

}  // namespace
}  // namespace keyway::console

KEYWAY_PLUGIN(console, keyway::console::kDescriptor)
