// SPDX-License-Identifier: Apache-2.0
//
// The configuration beside what the data directory holds. Who a node is, it decides once, at its first start;
// from then on the directory knows, and the cluster. A configuration that says something else would be
// ignored: so the start says what differs, and what to do.
#pragma once

#include <string>
#include <vector>

#include "kernel/member/membership.h"
#include "kernel/replica/self.h"

namespace keyway::core {

// Of this node, as [cluster.members] has them; empty if it does not name the node, or not with URLs that can
// be used.
std::vector<std::string> OwnPeerUrls(const CoreConfig& config);
// For a message.
std::string Joined(const std::vector<std::string>& urls);

// Returns whether bootstrapping with `config` yields the cluster `cluster_id`.
bool BootstrapsCluster(const CoreConfig& config, uint64_t cluster_id);

// False with a reason.
[[nodiscard]] bool CheckSettings(const Self& self, const Membership& members, std::string* error);

}  // namespace keyway::core
