// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "host/config/config.h"

namespace keyway {

// Whether nobody but this machine gets anywhere by the host of this URL (http://HOST:PORT).
bool IsLocalUrl(std::string_view url);

// Whether the host means all addresses of this machine, as 0.0.0.0 does: one to listen on, not to connect to.
bool IsWildcardUrl(std::string_view url);

// The URLs at which clients are told to find this node: `advertise_client_urls`, or what api-etcd listens on.
// In place of a wildcard stands the host by which the other members reach this one.
std::vector<std::string> ToldClientUrls(const Config& config,
                                        const std::vector<std::string>& listen_client_urls);

// Removes and returns the URLs that the member list cannot hold. The kernel would drop the whole list for one of them.
std::vector<std::string> RemoveUnlistableUrls(std::vector<std::string>* urls);

}  // namespace keyway
