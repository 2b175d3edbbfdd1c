// SPDX-License-Identifier: Apache-2.0
//
// Endpoints by DNS: the SRV records _etcd-client-ssl._tcp.DOMAIN and _etcd-client._tcp.DOMAIN.
#pragma once

#include <string>
#include <vector>

namespace keyway::ctl {

// `service` is part of the records' names, if there are several clusters in the domain: _etcd-client-SERVICE.
// `with_plain`: also those without TLS. Returns an error text.
std::string Discover(const std::string& domain, const std::string& service, bool with_plain,
                     std::vector<std::string>* endpoints);

}  // namespace keyway::ctl
