// SPDX-License-Identifier: Apache-2.0
//
// The plugin "console" offers the web console to the API plugins as an HTTP handler.
#include <array>
#include <iterator>
#include <memory>
#include <string>
#include <string_view>

#include "console/site.h"
#include "keyway/entry.hpp"
#include "keyway/http.h"
#include "keyway/slice.hpp"

namespace keyway::console {
namespace {

class ConsolePlugin {
 public:
  explicit ConsolePlugin(const SiteOptions& options) : site_(options) {}

  static int32_t Create(const kw_host*, const ConfigReader& config, std::unique_ptr<ConsolePlugin>* out,
                        kw_error*) {
    *out = std::make_unique<ConsolePlugin>(SiteOptions{.is_read_only = config.Bool("read_only"),
                                                       .secret_prefixes = config.Strings("secret_prefixes")});
    return KW_OK;
  }
  int32_t Start(kw_error*) { return KW_OK; }
  void Stop() {}

  static const void* Get(std::string_view interface_id) {
    static const auto headers = [] {
      std::array<kw_field, std::size(kHeaders)> fields = {};
      for (size_t i = 0; i < fields.size(); ++i) fields[i] = {kHeaders[i].name, Slice(kHeaders[i].value)};
      return fields;
    }();
    static const kw_http_handler table = {.size = sizeof(kw_http_handler),
                                          .caps = 0,
                                          .mount_path = kMountPath,
                                          .headers = headers.data(),
                                          .header_count = headers.size(),
                                          .handle = Handle,
                                          .confines_pages = ConfinesPages};
    return interface_id == KW_HTTP_HANDLER ? &table : nullptr;
  }

 private:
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

  const Site site_;
};

constexpr const char* kProvides[] = {KW_HTTP_HANDLER, nullptr};
constexpr const char* kNeeds[] = {nullptr};
constexpr kw_config_field kFields[] = {
    {"read_only", "bool", "false",
     "Refuse every change that comes from the console's pages, whatever the user's permissions. Other "
     "clients "
     "are not affected."},
    {"secret_prefixes", "strings", "[]",
     "Key prefixes whose values the console masks until the user asks to see them. /registry/secrets/ is "
     "always masked. Masking does not replace permissions."},
};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor =
      Describe<ConsolePlugin>({"console", "0.3.0", "Apache-2.0", "beta"}, kProvides, kNeeds, kFields);
  descriptor.abi_minor = 2;
  return descriptor;
}();

}  // namespace
}  // namespace keyway::console

KEYWAY_PLUGIN(console, keyway::console::kDescriptor)
