// SPDX-License-Identifier: Apache-2.0
//
// --discovery-srv: the members by DNS.
#pragma once

#include <string>

#include "config.h"

namespace keyway::etcd_flags {

// Asks for the records of --discovery-srv. `maybe_servers` is for tests: name servers instead of the system's.
Discovered DiscoverMembers(const Settings& settings, const char* maybe_servers = nullptr);

// The members of the first start are those of each later one, as with etcd, whatever DNS says by then.
bool Remember(const Discovered& found, const std::string& path);
bool Recall(const std::string& path, Discovered* out);

// Finds the other names and the addresses of a URL's host. After one failed lookup it finds nothing more, so that a
// silent name server delays the start only once.
class AliasFinder {
 public:
  // Returns URLs that differ from `url` only in the host. The result may include `url`.
  std::vector<std::string> Find(const std::string& url);

 private:
  bool is_dns_working_ = true;
};

// Returns the IPv4 address of the interface that has the default route, or an empty string.
std::string DefaultRouteAddress();

}  // namespace keyway::etcd_flags
