// SPDX-License-Identifier: Apache-2.0
#include "host/start/client_urls.h"

#include <algorithm>
#include <utility>

#include "kernel/member/membership.h"

namespace keyway {
namespace {

// Where the host begins and how long it is, with the brackets of an IPv6 address.
std::string_view HostOf(std::string_view url) {
  const size_t scheme = url.find("://");
  if (scheme != std::string_view::npos) url.remove_prefix(scheme + 3);
  return url.substr(0, url.rfind(':'));
}

// The first that other machines can use, else the first.
std::string_view HostForMembers(const Config& config) {
  std::string_view host;
  for (const MemberConfig& member : config.members) {
    if (member.name != config.name || member.urls.empty()) continue;
    const auto open = std::find_if_not(member.urls.begin(), member.urls.end(), IsLocalUrl);
    host = HostOf(open == member.urls.end() ? member.urls.front() : *open);
  }
  return host;
}

}  // namespace

bool IsLocalUrl(std::string_view url) {
  const std::string_view host = HostOf(url);
  return host.starts_with("127.") || host == "localhost" || host == "[::1]";
}

bool IsWildcardUrl(std::string_view url) {
  const std::string_view host = HostOf(url);
  return host.empty() || host == "0.0.0.0" || host == "[::]";
}

std::vector<std::string> ToldClientUrls(const Config& config,
                                        const std::vector<std::string>& listen_client_urls) {
  std::vector<std::string> urls =
      config.advertise_client_urls.empty() ? listen_client_urls : config.advertise_client_urls;
  const std::string_view own_host = HostForMembers(config);
  for (std::string& url : urls) {
    const std::string_view host = HostOf(url);
    if (own_host.empty() || !IsWildcardUrl(url)) continue;
    url.replace(static_cast<size_t>(host.data() - url.data()), host.size(), own_host);
  }
  return urls;
}

std::vector<std::string> RemoveUnlistableUrls(std::vector<std::string>* urls) {
  std::vector<std::string> removed;
  for (std::string& url : std::exchange(*urls, {})) {
    std::vector<std::string> extended = *urls;
    extended.push_back(url);
    (NormalizeUrls(&extended).ok() ? *urls : removed).push_back(std::move(url));
  }
  return removed;
}

}  // namespace keyway
