// SPDX-License-Identifier: Apache-2.0
#include "site/site_commands.h"

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <cstdio>
#include <span>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "doctor/sites.h"
#include "output/show.h"
#include "site/failover.h"
#include "site/sites.h"

namespace keyway::ctl {
namespace {

std::string FormatLagSeconds(double seconds) {
  const int64_t tenths = std::llround(seconds * 10);
  return std::to_string(tenths / 10) + "." + std::to_string(tenths % 10);
}

const char* NameSiteRole(const keywaypb::InspectClusterResponse& cluster, const keywaypb::SiteStatus& site) {
  if (site.is_fenced()) return "fenced";
  if (IsFromFencedMember(cluster)) return "unknown";
  if (site.is_primary()) return "primary";
  return site.voters() == 0 ? "standby" : "voting";
}

std::string ShowMemberRevision(const keywaypb::MemberReport& member) {
  if (!member.error().empty()) return "unreachable";
  if (member.is_partial()) return "no data";
  return std::to_string(member.status().header().revision()) +
         (member.awaits_space() ? " (awaits disk space)" : "");
}

Table TabulateSites(const keywaypb::InspectClusterResponse& cluster) {
  Table table({"SITE", "ROLE", "VOTERS", "REACHABLE", "REVISION", "LAG REVISIONS", "LAG SECONDS"});
  for (const keywaypb::SiteStatus& site : cluster.sites()) {
    const std::string no_lag = site.is_primary() || site.is_fenced() ? "-" : "unknown";
    const char* const no_revision = site.has_no_data() ? "no data" : "unknown";
    const bool has_revisions =
        site.has_lag() && (!site.is_lag_estimated() || cluster.sites(0).revision() != 0);
    table.Add({doctor::ShowSiteName(site.name()), NameSiteRole(cluster, site), std::to_string(site.voters()),
               std::to_string(site.reachable_members()) + " of " + std::to_string(site.members()),
               site.revision() == 0 ? no_revision : std::to_string(site.revision()),
               has_revisions ? std::to_string(site.lag_revisions()) : no_lag,
               site.has_lag() ? FormatLagSeconds(site.lag_seconds()) : no_lag});
  }
  return table;
}

Table TabulateSiteMembers(const keywaypb::InspectClusterResponse& cluster) {
  std::vector<keywaypb::MemberReport> members(cluster.members().begin(), cluster.members().end());
  std::ranges::sort(members, {}, [&](const keywaypb::MemberReport& member) {
    return std::tuple(member.site() != cluster.sites(0).name(), member.site(), member.member().name());
  });
  Table table({"MEMBER", "SITE", "ROLE", "LEADER PRIORITY", "REVISION"});
  for (const keywaypb::MemberReport& member : members) {
    const std::string& name = member.member().name();
    table.Add({name.empty() ? HexId(member.member().id()) : name, doctor::ShowSiteName(member.site()),
               member.role().empty() ? "voter" : member.role(), std::to_string(member.leader_priority()),
               ShowMemberRevision(member)});
  }
  return table;
}

// Unlike the RPC's JSON, this has every field, and null for an unknown lag.
Json DescribeSitesAsJson(const keywaypb::InspectClusterResponse& cluster) {
  Json sites = Json::array();
  for (const keywaypb::SiteStatus& site : cluster.sites()) {
    Json members = Json::array();
    for (const keywaypb::MemberReport& member : cluster.members()) {
      if (member.site() != site.name()) continue;
      members.push_back({{"member_id", HexId(member.member().id())},
                         {"name", member.member().name()},
                         {"role", member.role().empty() ? "voter" : member.role()},
                         {"leader_priority", member.leader_priority()},
                         {"reachable", member.error().empty()},
                         {"revision", member.is_partial() ? 0 : member.status().header().revision()},
                         {"partial", member.is_partial()},
                         {"awaits_space", member.awaits_space()}});
    }
    sites.push_back({{"name", site.name()},
                     {"primary", site.is_primary()},
                     {"fenced", site.is_fenced()},
                     {"voters", site.voters()},
                     {"revision", site.revision()},
                     {"lag_revisions", site.has_lag() ? Json(site.lag_revisions()) : Json()},
                     {"lag_seconds", site.has_lag() ? Json(site.lag_seconds()) : Json()},
                     {"lag_estimated", site.is_lag_estimated()},
                     {"members", members}});
  }
  return {{"sites", sites}};
}

Json DescribeSidesAsJson(std::span<const ClusterSide> sides) {
  Json list = Json::array();
  for (const ClusterSide& side : sides) {
    list.push_back({{"cluster_id", HexId(side.cluster_id())},
                    {"epoch", side.epoch()},
                    {"members", side.members},
                    {"leader", side.leader.empty() ? Json() : Json(side.leader)},
                    {"revision", side.revision}});
  }
  return list;
}

std::string DescribeOtherSide(const ClusterSide& side, const ClusterSide& shown) {
  const std::string place = side.cluster_id() == shown.cluster_id()
                                ? "In an epoch before the last failover: "
                                : "In another cluster, " + HexId(side.cluster_id()) + ": ";
  const std::string state = !side.leader.empty()            ? "with the leader " + side.leader
                            : IsFromFencedMember(side.view) ? "fenced"
                                                            : "without a leader";
  return place + Joined(side.members, ", ") + ", at revision " + std::to_string(side.revision) + ", " +
         state + ".";
}

// Returns an exit code, and prints an error if another side than the first accepts writes or is another cluster.
int CheckOtherSides(std::span<const ClusterSide> sides) {
  const ClusterSide& shown = sides.front();
  for (const ClusterSide& side : sides.subspan(1)) {
    std::fflush(stdout);
    if (side.leader.empty() && side.cluster_id() == shown.cluster_id()) continue;
    if (side.leader.empty()) {
      return Fail(kError, "the endpoints belong to two clusters, and " + HexId(side.cluster_id()) +
                              " has no leader. It may be the one that has your data. See \"Two clusters\" in "
                              "/usr/share/doc/keyway/operate/disaster-recovery.md");
    }
    if (side.cluster_id() != shown.cluster_id()) {
      return Fail(kError, "the cluster is split: " + side.leader + " leads another cluster, " +
                              HexId(side.cluster_id()) +
                              ", and accepts writes. See \"Two clusters\" in "
                              "/usr/share/doc/keyway/operate/disaster-recovery.md");
    }
    return Fail(kError,
                "the cluster is split: " + side.leader +
                    " has not learned of the failover, and still accepts writes that the promoted site "
                    "will not have. " +
                    doctor::AdviseOnEarlierEpoch(!shown.leader.empty()));
  }
  return kOk;
}

int PrintSides(const Context& context, std::span<const ClusterSide> sides) {
  const keywaypb::InspectClusterResponse& cluster = sides.front().view;
  if (context.flags.is_json()) {
    Json result = DescribeSitesAsJson(cluster);
    result["other_sides"] = DescribeSidesAsJson(sides.subspan(1));
    PrintJson(result);
    return kOk;
  }
  return Show(context, cluster, [&] {
    for (const Table& table : {TabulateSites(cluster), TabulateSiteMembers(cluster)}) {
      Print(context.flags.wants_table(true) ? table.ToString() : table.ToLines());
    }
    for (const ClusterSide& side : sides.subspan(1)) PrintLine(DescribeOtherSide(side, sides.front()));
    if (std::ranges::any_of(cluster.members(), &keywaypb::MemberReport::awaits_space)) {
      PrintLine(
          "A member's disk cannot hold a snapshot beside its data. If that is its site's last copy, free "
          "disk space "
          "or run `keywayctl site catch-up SITE`.");
    }
    if (std::ranges::count(cluster.members(), "fenced", &keywaypb::MemberReport::role) != 0) {
      PrintLine("Fenced members serve no clients after a failover. Run `keywayctl site rejoin`.");
      return;
    }
    if (std::ranges::none_of(cluster.sites(), &keywaypb::SiteStatus::is_lag_estimated)) return;
    PrintLine("No leader is reachable. LAG SECONDS is the time since the site last had one.");
  });
}

int RunSiteStatus(const Context& context, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "site status command accepts no arguments");
  Client client(context);
  keywaypb::InspectClusterResponse cluster;
  if (const int code = InspectSites(&client, &cluster); code != kOk) return code;
  const std::vector<ClusterSide> sides = FindSides(context, client.endpoint(), std::move(cluster));
  const int code = PrintSides(context, sides);
  return code != kOk ? code : CheckOtherSides(sides);
}

}  // namespace

void AddSiteCommands(Command* root, const Context* context) {
  Command* const site = root->Add("site", "Show standby sites, and move the cluster between sites");
  site->Add("status", "Show each site's role, members and lag",
            [=](const Arguments& arguments) { return RunSiteStatus(AllowLocalLogin(*context), arguments); })
      ->Explain(
          "A site's lag is that of its most advanced member, which is what a failover would lose. The "
          "command asks all endpoints, and shows the state after the last failover. It exits with 1 while "
          "the old site has a leader, or a second cluster responds.");
  AddSiteSwitchoverCommand(site, context);
  AddSiteFailoverCommand(site, context);
  AddSiteRejoinCommand(site, context);
  AddSiteCatchUpCommand(site, context);
}

}  // namespace keyway::ctl
