// SPDX-License-Identifier: Apache-2.0
#include "host/start/warnings.h"

#include <algorithm>

#include "host/start/client_urls.h"
#include "keyway/trust.hpp"

namespace keyway {

void LogUnadvertisedUrls(const Config& config, const std::vector<std::string>& etcd_urls,
                         const std::vector<std::string>& listen_client_urls, Logger* logger) {
  std::vector<std::string> advertised = ToldClientUrls(config, etcd_urls);
  for (const std::string& url : RemoveUnlistableUrls(&advertised)) {
    Log(logger, KW_LOG_WARN, "client_url_not_advertised",
        {{"url", url},
         {"hint",
          "the member list holds at most 32 URLs of the form SCHEME://HOST:PORT; set [node] "
          "advertise_client_urls to such URLs"}});
  }
  if (!config.advertise_client_urls.empty()) return;
  for (const std::string& url : listen_client_urls) {
    if (std::ranges::count(etcd_urls, url) != 0) continue;
    Log(logger, advertised.empty() ? KW_LOG_WARN : KW_LOG_INFO, "client_url_not_advertised",
        {{"url", url},
         {"hint",
          "the member list names only the URLs of api-etcd; if this plugin serves etcd's API too, set [node] "
          "advertise_client_urls"}});
  }
}

void WarnOfLocalUrls(const Config& config, const std::vector<std::string>& listen_client_urls,
                     Logger* logger) {
  const std::vector<std::string> told = ToldClientUrls(config, listen_client_urls);
  if (!config.advertise_client_urls.empty()) return;
  for (size_t i = 0; i < told.size(); ++i) {
    if (!IsWildcardUrl(listen_client_urls[i])) continue;
    if (!IsLocalUrl(told[i]) && !IsWildcardUrl(told[i])) continue;
    Log(logger, KW_LOG_WARN, "client_url_is_local",
        {{"listen", listen_client_urls[i]},
         {"told_to_clients", told[i]},
         {"hint",
          "clients on other machines cannot use the advertised URL; set [node] advertise_client_urls to a "
          "URL that they can reach"}});
  }
}

void WarnOfPlainUrls(const Config& config, const std::vector<std::string>& listen_client_urls,
                     Logger* logger) {
  const auto has_tls = [](const PluginSection& section) {
    return section.kind == "auth" && !section.demands.empty();
  };
  if (std::none_of(config.plugins.begin(), config.plugins.end(), has_tls)) return;
  for (const std::string& url : listen_client_urls) {
    if (!url.starts_with("http://") || IsLocalUrl(url)) continue;
    Log(logger, KW_LOG_WARN, "client_url_is_plain",
        {{"listen", url},
         {"hint",
          "this listener has no TLS and requires no client certificate; use https:// in [[api]] listen"}});
  }
}

void WarnOfOpenPeerPort(const Config& config, Logger* logger) {
  for (const std::string& url : config.listen_peer_urls) {
    if (!url.starts_with("http://") || IsLocalUrl(url)) continue;
    Log(logger, KW_LOG_WARN, "peers_unprotected",
        {{"url", url},
         {"risk",
          "peer traffic is not encrypted: anyone on this network can read the cluster token, and use it to "
          "read, change and delete all data"},
         {"hint",
          "use https:// in [cluster.members] and [transport] listen_urls (see "
          "/usr/share/doc/keyway/operate/tls.md), or a network that only the members can reach"}});
  }
}

void WarnOfOpenDataDir(const Config& config, Logger* logger) {
  const std::string fault = FaultOfFolder(config.data_dir, "remove or read this member's data");
  if (!fault.empty()) Log(logger, KW_LOG_WARN, "data_dir_unprotected", {{"reason", fault}});
}

}  // namespace keyway
