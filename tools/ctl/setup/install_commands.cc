// SPDX-License-Identifier: Apache-2.0
#include "setup/install_commands.h"

#include <algorithm>

#include "output/output.h"
#include "output/result.h"

namespace keyway::ctl {
namespace {

void ListInstallCommands(const OpenCluster& cluster, const std::vector<std::string>& names, Json* list) {
  for (const auto& [name, holder] : cluster.state.holders) {
    if (!holder.is_member() || (!names.empty() && !std::ranges::contains(names, name))) continue;
    const std::string script = "members/" + name + "/install.sh";
    PrintLine("  ssh root@" + holder.hosts.front() + " sh < " + cluster.FormatPath(script));
    list->push_back(
        {{"name", name}, {"host", holder.hosts.front()}, {"script", (cluster.path / script).string()}});
  }
}

}  // namespace

void PrintInstallCommands(const OpenCluster& cluster, const std::vector<std::string>& names) {
  Json list = Json::array();
  ListInstallCommands(cluster, names, &list);
  AddToResult({{"install", list}});
}

void PrintInstallCommands(const std::vector<const OpenCluster*>& clusters) {
  Json list = Json::array();
  for (const OpenCluster* const cluster : clusters) ListInstallCommands(*cluster, {}, &list);
  AddToResult({{"install", list}});
}

}  // namespace keyway::ctl
