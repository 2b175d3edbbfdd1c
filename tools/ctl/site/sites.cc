// SPDX-License-Identifier: Apache-2.0
#include "site/sites.h"

#include <algorithm>
#include <functional>
#include <tuple>
#include <utility>
#include <vector>

#include "client/endpoints.h"
#include "doctor/sites.h"
#include "keyway/abi.h"
#include "output/output.h"

namespace keyway::ctl {
namespace {

struct SiteView {
  keywaypb::InspectClusterResponse response;
  bool is_given = false;  // It is from one of --endpoints.
};

bool HasReportedInEpoch(const keywaypb::MemberReport& member, uint64_t epoch) {
  return member.error().empty() && doctor::GetEpoch(member.status().raftterm()) == epoch;
}

// Returns the member that leads the epoch of the responding member, or null.
const keywaypb::MemberReport* FindOwnLeader(const keywaypb::InspectClusterResponse& view) {
  const auto found = std::ranges::find_if(view.members(), [&](const keywaypb::MemberReport& one) {
    return one.role() == "leader" && HasReportedInEpoch(one, doctor::GetEpoch(view.header().raft_term()));
  });
  return found == view.members().end() ? nullptr : &*found;
}

std::vector<SiteView> CollectSiteViews(const Context& context, const std::string& first_endpoint,
                                       keywaypb::InspectClusterResponse first) {
  const std::vector<std::string>& given = context.flags.endpoints;
  std::set<std::string> asked = {first_endpoint};
  std::vector<std::string> next;
  const auto add_endpoint = [&](const std::string& url) {
    if (asked.insert(url).second) next.push_back(url);
  };
  std::vector<SiteView> views;
  const auto add_view = [&](keywaypb::InspectClusterResponse view, bool is_given) {
    const uint64_t epoch = doctor::GetEpoch(view.header().raft_term());
    const bool is_fenced = IsFromFencedMember(view);
    for (const keywaypb::MemberReport& one : view.members()) {
      if (one.role() == "fenced" || (!is_fenced && HasReportedInEpoch(one, epoch))) continue;
      std::ranges::for_each(one.member().clienturls(), add_endpoint);
    }
    views.push_back({std::move(view), is_given});
  };
  std::ranges::for_each(given, add_endpoint);
  add_view(std::move(first), /*is_given=*/true);
  // Members of the first side that have reported are not asked again on behalf of another side.
  for (const keywaypb::MemberReport& one : views.front().response.members()) {
    if (one.error().empty()) asked.insert(one.member().clienturls().begin(), one.member().clienturls().end());
  }
  while (!next.empty()) {
    auto answers = AskAll<keywaypb::InspectClusterResponse>(
        context, std::exchange(next, {}), [](Client* client, keywaypb::InspectClusterResponse* view) {
          return client->Call(kInspectSites, keywaypb::InspectClusterRequest(), view);
        });
    for (auto& answer : answers) {
      const uint64_t cluster_id = answer.response.header().cluster_id();  // An empty node has none.
      const bool is_other_cluster =
          cluster_id != 0 && cluster_id != views.front().response.header().cluster_id();
      if (answer.code == kOk && (!answer.response.sites().empty() || is_other_cluster))
        add_view(std::move(answer.response), std::ranges::count(given, answer.endpoint) != 0);
    }
  }
  return views;
}

}  // namespace

bool IsFromFencedMember(const keywaypb::InspectClusterResponse& cluster) {
  return std::ranges::any_of(cluster.members(), [&](const keywaypb::MemberReport& one) {
    return one.member().id() == cluster.header().member_id() && one.role() == "fenced";
  });
}

uint64_t ClusterSide::epoch() const { return doctor::GetEpoch(view.header().raft_term()); }

std::vector<ClusterSide> FindSides(const Context& context, const std::string& first_endpoint,
                                   keywaypb::InspectClusterResponse first) {
  std::vector<SiteView> views = CollectSiteViews(context, first_endpoint, std::move(first));
  // Within an epoch, the operator's endpoints decide whose view is shown.
  std::ranges::stable_sort(views, std::greater(), [](const SiteView& one) {
    return std::tuple(!one.response.sites().empty(), doctor::GetEpoch(one.response.header().raft_term()),
                      !IsFromFencedMember(one.response), one.is_given,
                      FindOwnLeader(one.response) != nullptr);
  });
  std::vector<ClusterSide> sides;
  for (const SiteView& one : views) {
    const etcdserverpb::ResponseHeader& header = one.response.header();
    auto side = std::ranges::find_if(sides, [&](const ClusterSide& known) {
      return known.cluster_id() == header.cluster_id() &&
             known.epoch() == doctor::GetEpoch(header.raft_term());
    });
    if (side == sides.end()) side = sides.insert(side, ClusterSide{.view = one.response});
    for (const keywaypb::MemberReport& member : one.response.members()) {
      if (!HasReportedInEpoch(member, side->epoch())) continue;
      side->members.insert(member.member().name());
      side->revision = std::max(side->revision, member.status().header().revision());
    }
    if (const keywaypb::MemberReport* const leader = FindOwnLeader(one.response); leader != nullptr)
      side->leader = leader->member().name();
  }
  return sides;
}

int InspectSites(Client* client, keywaypb::InspectClusterResponse* cluster) {
  cluster->Clear();
  const int code = client->Call(kInspectSites, keywaypb::InspectClusterRequest(), cluster);
  if (code != kOk && client->status().code == KW_UNIMPLEMENTED)
    return Fail(kError, client->endpoint() + " does not support sites, because it runs etcd");
  if (code != kOk) return client->Report(code);
  if (!cluster->sites().empty()) return kOk;
  return Fail(kError,
              "the cluster has no sites. Set [cluster] site on each member and restart it. "
              "See /usr/share/doc/keyway/operate/standby-site.md");
}

const keywaypb::SiteStatus* FindSiteOrReport(const keywaypb::InspectClusterResponse& cluster,
                                             const std::string& name) {
  std::vector<std::string> names;
  for (const keywaypb::SiteStatus& site : cluster.sites()) {
    if (!name.empty() && site.name() == name) return &site;
    names.push_back(doctor::ShowSiteName(site.name()));
  }
  Fail(kError,
       "no member belongs to site " + Quoted(name) + ". The cluster's sites are: " + Joined(names, ", "));
  return nullptr;
}

}  // namespace keyway::ctl
