// SPDX-License-Identifier: Apache-2.0
//
// The web console's routes: which request gets an embedded file, and which may reach the JSON API. The plugin `console`
// and `keywayctl console` share them. plugins/console/README.md describes the API that the pages use.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "console/sso.h"

namespace keyway::console {

inline constexpr char kMountPath[] = "/ui/";
// Paths below the mount path that start with this are calls, and all others are files.
inline constexpr std::string_view kApiPrefix = "api/";

struct Header {
  const char* name;
  std::string value;
};

struct SiteOptions {
  bool is_read_only = false;
  bool is_proxy = false;  // `keywayctl console` serves the site.
  std::vector<std::string> secret_prefixes;
  SsoOptions sso;  // FindSsoFaults() must accept it.
};

struct ApiRoute {
  std::string_view json_path;  // The path on the JSON gateway.
  const char* rpc;             // The gRPC method behind it, as "/service/method".
};

// The views are valid as long as the Site.
struct Decision {
  int status = 200;
  std::string_view content_type = {};
  std::string_view body = {};
  const ApiRoute* maybe_route = nullptr;  // If it is set, the cluster answers instead.
};

// A Site never changes, so any thread may use it.
class Site {
 public:
  explicit Site(const SiteOptions& options);

  // `path` is the part after the mount path, without the query.
  [[nodiscard]] Decision Route(std::string_view method, std::string_view path) const;
  [[nodiscard]] bool is_read_only() const { return is_read_only_; }
  // Every response has these headers, errors included. The server adds `X-Content-Type-Options: nosniff`.
  [[nodiscard]] const std::vector<Header>& headers() const { return headers_; }

 private:
  [[nodiscard]] Decision RouteCall(std::string_view method, std::string_view name) const;

  const bool is_read_only_;
  const std::string config_json_;
  const std::vector<Header> headers_;
};

}  // namespace keyway::console
