// SPDX-License-Identifier: Apache-2.0
#include "client/discovery.h"

#include <algorithm>
#include <string_view>

#include "keyway/resolve.hpp"

namespace keyway::ctl {

std::string Discover(const std::string& domain, const std::string& service, bool with_plain,
                     std::vector<std::string>* endpoints) {
  const std::string suffix = (service.empty() ? "" : "-" + service) + "._tcp." + domain;
  std::string reasons;
  for (const auto& [name, scheme] :
       {std::pair("_etcd-client-ssl", "https"), std::pair("_etcd-client", "http")}) {
    if (!with_plain && std::string_view(scheme) == "http") continue;
    const std::string record = name + suffix;
    std::string error;
    std::vector<ServiceHost> targets = ResolveService(record, &error);
    if (targets.empty()) reasons += (reasons.empty() ? "" : "; ") + record + ": " + error;
    std::ranges::stable_sort(targets, {}, &ServiceHost::priority);
    for (const ServiceHost& target : targets)
      endpoints->push_back(std::string(scheme) + "://" + target.host + ":" + std::to_string(target.port));
  }
  return endpoints->empty() ? "DNS discovery found no endpoints for " + domain + ": " + reasons : "";
}

}  // namespace keyway::ctl
