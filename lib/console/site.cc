// SPDX-License-Identifier: Apache-2.0
#include "console/site.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "console/assets.h"
#include "keyway/base64.hpp"

namespace keyway::console {
namespace {

constexpr std::string_view kJson = "application/json";
constexpr std::string_view kText = "text/plain; charset=utf-8";
constexpr std::string_view kGatewayRoot = "/v3/";
constexpr char kKubernetesSecrets[] = "/registry/secrets/";

// A route is a read only if no request body can make it change anything. Txn and Alarm therefore count as writes.
// The exception is a logout, which ends only the caller's own token.
constexpr ApiRoute kReadRoutes[] = {
    {"/v3/auth/authenticate", "/etcdserverpb.Auth/Authenticate"},
    {"/v3/auth/role/get", "/etcdserverpb.Auth/RoleGet"},
    {"/v3/auth/role/list", "/etcdserverpb.Auth/RoleList"},
    {"/v3/auth/user/get", "/etcdserverpb.Auth/UserGet"},
    {"/v3/auth/user/list", "/etcdserverpb.Auth/UserList"},
    {"/v3/keyway/backup", "/etcdserverpb.Maintenance/Snapshot"},
    {"/v3/keyway/cluster/inspect", "/keywaypb.Inspect/InspectCluster"},
    {"/v3/keyway/cluster/version", "/keywaypb.Upgrade/ClusterVersion"},
    {"/v3/keyway/keys/find", "/keywaypb.Keys/FindKeys"},
    {"/v3/keyway/keys/list", "/keywaypb.Keys/ListKeys"},
    {"/v3/keyway/limits/list", "/keywaypb.Limits/ListLimits"},
    {"/v3/keyway/logout", "/keywaypb.Session/LogOut"},
    {"/v3/keyway/prefixes/own", "/keywaypb.Session/ListOwnClosedPrefixes"},
    {"/v3/keyway/quotas/list", "/keywaypb.Quotas/ListQuotas"},
    {"/v3/keyway/records", "/keywaypb.Recorder/ReadRecords"},
    {"/v3/keyway/settings/list", "/keywaypb.Settings/ListSettings"},
    {"/v3/keyway/times", "/keywaypb.Times/RevisionTimes"},
    {"/v3/keyway/top", "/keywaypb.Limits/Top"},
    {"/v3/keyway/whoami", "/keywaypb.Inspect/WhoAmI"},
    {"/v3/kv/range", "/etcdserverpb.KV/Range"},
    {"/v3/lease/leases", "/etcdserverpb.Lease/LeaseLeases"},
    {"/v3/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"},
    {"/v3/watch", "/etcdserverpb.Watch/Watch"},
};
constexpr ApiRoute kWriteRoutes[] = {
    {"/v3/auth/role/add", "/etcdserverpb.Auth/RoleAdd"},
    {"/v3/auth/role/delete", "/etcdserverpb.Auth/RoleDelete"},
    {"/v3/auth/role/grant", "/etcdserverpb.Auth/RoleGrantPermission"},
    {"/v3/auth/role/revoke", "/etcdserverpb.Auth/RoleRevokePermission"},
    {"/v3/auth/user/add", "/etcdserverpb.Auth/UserAdd"},
    {"/v3/auth/user/changepw", "/etcdserverpb.Auth/UserChangePassword"},
    {"/v3/auth/user/delete", "/etcdserverpb.Auth/UserDelete"},
    {"/v3/auth/user/grant", "/etcdserverpb.Auth/UserGrantRole"},
    {"/v3/auth/user/revoke", "/etcdserverpb.Auth/UserRevokeRole"},
    {"/v3/cluster/member/remove", "/etcdserverpb.Cluster/MemberRemove"},
    {"/v3/keyway/connections/close", "/keywaypb.Limits/CloseConnections"},
    {"/v3/keyway/limits/remove", "/keywaypb.Limits/RemoveLimit"},
    {"/v3/keyway/limits/set", "/keywaypb.Limits/SetLimit"},
    {"/v3/keyway/quotas/remove", "/keywaypb.Quotas/RemoveQuota"},
    {"/v3/keyway/quotas/set", "/keywaypb.Quotas/SetQuota"},
    {"/v3/keyway/settings/reload", "/keywaypb.Settings/Reload"},
    {"/v3/keyway/settings/reset", "/keywaypb.Settings/ResetSetting"},
    {"/v3/keyway/settings/set", "/keywaypb.Settings/SetSetting"},
    {"/v3/kv/compaction", "/etcdserverpb.KV/Compact"},
    {"/v3/kv/txn", "/etcdserverpb.KV/Txn"},
    {"/v3/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"},
    {"/v3/maintenance/alarm", "/etcdserverpb.Maintenance/Alarm"},
    {"/v3/maintenance/defragment", "/etcdserverpb.Maintenance/Defragment"},
};

constexpr std::pair<std::string_view, std::string_view> kContentTypes[] = {
    {".html", "text/html; charset=utf-8"},
    {".css", "text/css; charset=utf-8"},
    {".js", "text/javascript; charset=utf-8"},
    {".svg", "image/svg+xml"},
    {".json", kJson},
};

std::string MakeConfigJson(const SiteOptions& options) {
  std::string json = R"({"version":")" KEYWAY_CONSOLE_VERSION R"(","read_only":)";
  json.append(options.is_read_only ? "true" : "false");
  json.append(R"(,"proxy":)").append(options.is_proxy ? "true" : "false");
  json.append(R"(,"sso":)").append(FormatSsoJson(options.sso));
  json.append(R"(,"secret_prefixes":[")").append(EncodeBase64(kKubernetesSecrets));
  for (const std::string& prefix : options.secret_prefixes) {
    if (prefix != kKubernetesSecrets) json.append(R"(",")").append(EncodeBase64(prefix));
  }
  return json.append(R"("]})");
}

std::vector<Header> MakeHeaders(const SiteOptions& options) {
  std::string policy =
      "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'";
  policy.append(FormatSsoOrigins(options.sso));
  policy.append(
      "; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'");
  return {{"content-security-policy", policy},
          {"cache-control", "no-store"},
          {"referrer-policy", "no-referrer"},
          {"cross-origin-opener-policy", "same-origin"},
          {"cross-origin-resource-policy", "same-origin"}};
}

Decision RouteFile(std::string_view method, std::string_view path) {
  if (method != "GET" && method != "HEAD") return {405, kText, "Use GET for the console's files.\n"};
  if (path.empty()) path = "index.html";
  for (const Asset& asset : ListAssets()) {
    if (asset.path != path) continue;
    for (const auto& [extension, type] : kContentTypes) {
      if (path.ends_with(extension)) return {200, type, asset.bytes};
    }
  }
  return {404, kText, "The console has no such file. Its start page is /ui/.\n"};
}

}  // namespace

Site::Site(const SiteOptions& options)
    : is_read_only_(options.is_read_only),
      config_json_(MakeConfigJson(options)),
      headers_(MakeHeaders(options)) {}

Decision Site::Route(std::string_view method, std::string_view path) const {
  if (path.starts_with(kApiPrefix)) return RouteCall(method, path.substr(kApiPrefix.size()));
  return RouteFile(method, path);
}

Decision Site::RouteCall(std::string_view method, std::string_view name) const {
  if (method != "POST") return {405, kJson, R"({"code":12,"message":"use POST for the console's API"})"};
  if (name == "config") return {200, kJson, config_json_};
  for (const ApiRoute& route : kReadRoutes) {
    if (route.json_path.substr(kGatewayRoot.size()) == name) return {.maybe_route = &route};
  }
  for (const ApiRoute& route : kWriteRoutes) {
    if (route.json_path.substr(kGatewayRoot.size()) != name) continue;
    if (!is_read_only_) return {.maybe_route = &route};
    return {403, kJson, R"({"code":7,"message":"the console is read-only. Use keywayctl for changes."})"};
  }
  return {404, kJson, R"({"code":5,"message":"the console's API has no such path"})"};
}

}  // namespace keyway::console
