// SPDX-License-Identifier: Apache-2.0
#include "host/config/deployment.h"

#include <algorithm>
#include <optional>
#include <string_view>

namespace keyway {
namespace {

struct TcpEndpoint {
  bool is_tls = false;
  std::string_view host, port;
};

// Returns nothing for a Unix socket.
std::optional<TcpEndpoint> ParseTcpEndpoint(std::string_view url) {
  const bool is_tls = url.starts_with("https://");
  if (!is_tls && !url.starts_with("http://")) return std::nullopt;
  url.remove_prefix(url.find("//") + 2);
  if (url.ends_with('/')) url.remove_suffix(1);
  const size_t colon = url.rfind(':');
  if (colon == std::string_view::npos) return std::nullopt;
  const std::string_view host = url.substr(0, colon);
  return TcpEndpoint{is_tls, host == "localhost" ? "127.0.0.1" : host, url.substr(colon + 1)};
}

bool AreSameSocket(const std::optional<TcpEndpoint>& a, const std::optional<TcpEndpoint>& b) {
  const auto is_wildcard = [](std::string_view host) {
    return host.empty() || host == "0.0.0.0" || host == "[::]";
  };
  return a && b && a->port == b->port && a->port != "0" &&
         (a->host == b->host || is_wildcard(a->host) || is_wildcard(b->host));
}

// Returns where an [[api]] section names the URL.
SourcePlace FindClientUrl(const Config& config, const std::string& url) {
  for (const PluginSection& section : config.plugins) {
    for (const RawValue& value : section.raw.values) {
      if (section.kind != "api" || value.key != "listen") continue;
      if (value.text == url || std::ranges::count(value.elements, url) != 0) return value.place;
    }
  }
  return {};
}

void CheckClientUrls(const Config& config, const std::vector<std::string>& urls,
                     std::vector<ConfigError>* errors, std::vector<ConfigError>* warnings) {
  // A transport of another vendor may use UDP, whose ports do not conflict with the API's.
  const bool has_tcp_peers = std::ranges::any_of(config.plugins, [](const PluginSection& section) {
    return section.plugin == "transport-tcp" || section.plugin == "transport-grpc";
  });
  const bool has_tls =
      std::ranges::any_of(urls, [](const std::string& url) { return url.starts_with("https://"); });
  for (const std::string& url : urls) {
    const std::string label = "api.listen: " + QuoteToml(url);
    for (const std::string& peer_url : config.listen_peer_urls) {
      if (!has_tcp_peers || !AreSameSocket(ParseTcpEndpoint(url), ParseTcpEndpoint(peer_url))) continue;
      errors->push_back(
          {FindClientUrl(config, url), label + " has the same address and port as the peer URL " +
                                           QuoteToml(peer_url) + "; give clients and peers different ports"});
    }
    if (has_tls && url.starts_with("http://")) {
      warnings->push_back({FindClientUrl(config, url),
                           label + " has no TLS, so clients can connect there without a certificate"});
    }
  }
}

void CheckPeerUrls(const Config& config, std::vector<ConfigError>* warnings) {
  const bool has_tls = std::ranges::any_of(config.members, [](const MemberConfig& member) {
    return std::ranges::any_of(member.urls,
                               [](const std::string& url) { return url.starts_with("https://"); });
  });
  for (const MemberConfig& member : config.members) {
    for (const std::string& url : member.urls) {
      const std::string label = "cluster.members." + member.name + ": " + QuoteToml(url);
      if (has_tls && url.starts_with("http://")) {
        warnings->push_back(
            {member.place, label + " has no TLS, but other peer URLs do; traffic to this member is "
                                   "neither encrypted nor authenticated"});
      }
      if (member.name != config.name) continue;
      const std::optional<TcpEndpoint> advertised = ParseTcpEndpoint(url);
      for (const std::string& listen_url : config.listen_peer_urls) {
        const std::optional<TcpEndpoint> listener = ParseTcpEndpoint(listen_url);
        if (!AreSameSocket(advertised, listener) || advertised->is_tls == listener->is_tls) continue;
        warnings->push_back({member.place, label + " and " + QuoteToml(listen_url) +
                                               " in transport.listen_urls have "
                                               "different schemes, so other members cannot connect"});
      }
    }
  }
}

}  // namespace

void CheckDeployment(const Config& config, const std::vector<std::string>& listen_client_urls,
                     std::vector<ConfigError>* errors, std::vector<ConfigError>* warnings) {
  CheckClientUrls(config, listen_client_urls, errors, warnings);
  CheckPeerUrls(config, warnings);
}

}  // namespace keyway
