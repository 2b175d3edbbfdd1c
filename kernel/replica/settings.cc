// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/settings.h"

#include <algorithm>

#include "absl/strings/str_join.h"
#include "kernel/replica/membership/bootstrap_rule.h"

namespace keyway::core {

std::string Joined(const std::vector<std::string>& urls) { return absl::StrJoin(urls, ","); }

std::vector<std::string> OwnPeerUrls(const CoreConfig& config) {
  std::vector<std::string> urls;
  for (const InitialMember& member : config.initial_members) {
    if (member.name == config.name) urls = member.peer_urls;
  }
  return NormalizeUrls(&urls).ok() ? urls : std::vector<std::string>();
}

bool BootstrapsCluster(const CoreConfig& config, uint64_t cluster_id) {
  Membership configured;
  return DecideBootstrap(config).verdict == BootstrapVerdict::kBootstrap &&
         configured.Bootstrap(config.initial_members, config.cluster_token).ok() &&
         configured.cluster_id() == cluster_id;
}

bool CheckSettings(const Self& self, const Membership& members, std::string* error) {
  const CoreConfig& config = self.config;
  const Member* known = members.Find(self.identity.member_id);
  if (known == nullptr) return true;
  const bool is_named =
      std::any_of(config.initial_members.begin(), config.initial_members.end(),
                  [known](const InitialMember& member) { return member.name == known->name; });
  if (known->name != config.name && is_named) {
    *error = "the data directory belongs to member \"" + known->name + "\", but this node is \"" +
             config.name + "\". Check data_dir and name in [node]";
    return false;
  }
  const bool was_always_alone = members.members().size() == 1 && !members.HasRemoved();
  if (was_always_alone && config.initial_members.size() > 1) {
    const std::string remedy =
        "To bootstrap or join the configured cluster, stop the node, save its keys with `keywayctl export "
        "--data-dir`, and empty its data directory. To add "
        "members to its existing cluster instead, use `keywayctl member add`";
    if (!is_named) {
      *error = "the data directory belongs to a single-member cluster of \"" + known->name +
               "\", which is not in [cluster.members]. This node would serve alone, with data that the other "
               "members do not have. " +
               remedy;
      return false;
    }
    Log(self.logger, KW_LOG_WARN, "alone_in_its_cluster",
        {{"configured_members", config.initial_members.size()}, {"remedy", remedy}});
  }
  const std::vector<std::string> urls = OwnPeerUrls(config);
  if (known->peer_urls != urls) {
    Log(self.logger, KW_LOG_WARN, "peer_urls_differ",
        {{"configured", Joined(urls)},
         {"cluster", Joined(known->peer_urls)},
         {"remedy", "keywayctl member update " + HexId(known->id) + " --peer-urls=" + Joined(urls)}});
  }
  return true;
}

}  // namespace keyway::core
