// SPDX-License-Identifier: Apache-2.0
//
// The RPCs and lookups that the `site` commands share.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "client/client.h"
#include "etcd/inspect.pb.h"
#include "etcd/sites.pb.h"

namespace keyway::ctl {

inline constexpr Method<keywaypb::InspectClusterRequest, keywaypb::InspectClusterResponse> kInspectSites{
    "/keywaypb.Inspect/InspectCluster", true};
inline constexpr Method<keywaypb::DemoteMemberRequest, keywaypb::DemoteMemberResponse> kDemoteMember{
    "/keywaypb.Sites/DemoteMember"};

// A switchover and a failover print this, because an empty member cannot recognize a cluster that it does not reach.
inline constexpr char kReinstallAdvice[] =
    "Before you reinstall the old site, check the link to it, and run `keywayctl doctor`.";

// Collects the reports of all members, which needs no leader. Returns an exit code, and prints an error if the call fails
// or the cluster has no sites.
int InspectSites(Client* client, keywaypb::InspectClusterResponse* cluster);

// Returns whether the member that has answered is fenced. Its member list is from before the failover.
bool IsFromFencedMember(const keywaypb::InspectClusterResponse& cluster);

// The members of one cluster that are in the same epoch. A failover behind a broken link leaves two sides.
struct ClusterSide {
  [[nodiscard]] uint64_t cluster_id() const { return view.header().cluster_id(); }
  [[nodiscard]] uint64_t epoch() const;

  keywaypb::InspectClusterResponse view;  // The best response of these members.
  std::set<std::string> members;          // The names of those that have reported.
  std::string leader;                     // The name of the one that leads by its own account, if any.
  int64_t revision = 0;                   // The newest of their revisions.
};

// Asks the other endpoints, and the members that `first` has no current report of. `first` is the response of
// `first_endpoint`. Returns all sides, the one with the highest epoch first.
std::vector<ClusterSide> FindSides(const Context& context, const std::string& first_endpoint,
                                   keywaypb::InspectClusterResponse first);

// Returns the site with this name. Otherwise it prints an error that lists the sites, and returns null.
const keywaypb::SiteStatus* FindSiteOrReport(const keywaypb::InspectClusterResponse& cluster,
                                             const std::string& name);

}  // namespace keyway::ctl
