// SPDX-License-Identifier: Apache-2.0
//
// The warnings that a starting node logs about a setup that works but is unsafe or probably a mistake.
#pragma once

#include <string>
#include <vector>

#include "host/config/config.h"
#include "kernel/base/log.h"

namespace keyway {

// Logs each client URL that the member list omits. `etcd_urls` are those of `listen_client_urls` that serve etcd's API.
void LogUnadvertisedUrls(const Config& config, const std::vector<std::string>& etcd_urls,
                         const std::vector<std::string>& listen_client_urls, Logger* logger);

// Warns if clients of other machines can connect, but are told a URL at which they cannot reach this node.
void WarnOfLocalUrls(const Config& config, const std::vector<std::string>& listen_client_urls,
                     Logger* logger);

// Warns of listeners without TLS on a node with certificates, whose operator may believe that all clients need one.
void WarnOfPlainUrls(const Config& config, const std::vector<std::string>& listen_client_urls,
                     Logger* logger);

// Warns of peer ports without TLS that other machines can reach. The cluster token travels over them in clear text.
void WarnOfOpenPeerPort(const Config& config, Logger* logger);

// Warns if other users can access the data directory. As in etcd this is no error, because container volumes often are open.
void WarnOfOpenDataDir(const Config& config, Logger* logger);

}  // namespace keyway
