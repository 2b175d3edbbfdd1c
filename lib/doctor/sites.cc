// SPDX-License-Identifier: Apache-2.0
#include "doctor/sites.h"

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <map>
#include <set>
#include <vector>

#include "doctor/rules.h"

namespace keyway::doctor {
namespace {

constexpr double kSiteLagSecondsMax = 10;

// A leader that was cut off may not know yet that it has a successor.
const MemberView* FindNewestLeader(const Survey& survey) {
  const MemberView* leader = nullptr;
  for (const MemberView& view : survey.members) {
    if (!view.answers() || view.status.leader() != view.member.id()) continue;
    if (leader == nullptr || view.status.raftterm() > leader->status.raftterm()) leader = &view;
  }
  return leader;
}

void SetSiteLag(const Survey& survey, int64_t newest_revision, keywaypb::SiteStatus* site) {
  const Label label = {"site", site->name()};
  if (const MemberView* const leader = FindNewestLeader(survey); leader != nullptr) {
    // The leader's metrics are as old as its last heartbeat, and the revisions in the reports are current.
    const std::optional<double> acknowledged =
        leader->metrics.Sum("keyway_site_acknowledged_revision", label);
    const std::optional<double> seconds = leader->metrics.Sum("keyway_site_lag_seconds", label);
    if (site->has_no_data()) {
      site->set_has_lag(true);
      site->set_lag_revisions(leader->status.header().revision());
      site->set_lag_seconds(seconds.value_or(0));
      return;
    }
    // A new leader may not know the revision of a site that has not responded to it.
    if (!seconds.has_value() || (!acknowledged.has_value() && site->revision() == 0)) return;
    const int64_t revisions = leader->status.header().revision() -
                              std::max<int64_t>(std::llround(acknowledged.value_or(0)), site->revision());
    site->set_has_lag(true);
    site->set_lag_revisions(std::max<int64_t>(revisions, 0));
    site->set_lag_seconds(*seconds);
    return;
  }
  for (const MemberView& view : survey.members) {
    const std::optional<double> seconds = view.metrics.Sum("keyway_site_leaderless_seconds", label);
    if (!seconds.has_value()) continue;
    site->set_lag_seconds(site->has_lag() ? std::min(*seconds, site->lag_seconds()) : *seconds);
    site->set_has_lag(true);
    site->set_is_lag_estimated(true);
    site->set_lag_revisions(newest_revision - site->revision());
  }
}

std::string DescribeSiteLag(const keywaypb::SiteStatus& site) {
  return "is " + std::to_string(site.lag_revisions()) + " revisions and " +
         std::to_string(std::llround(site.lag_seconds())) +
         " s behind the primary site, so a failover would lose those writes";
}

// Sites whose members all vote are tiebreakers, or are being introduced.
bool IsStandbySite(const keywaypb::SiteStatus& site) {
  return !site.is_primary() && site.voters() < site.members();
}

void CheckStandbySite(const Survey& survey, const keywaypb::SiteStatus& site, Diagnosis* diagnosis) {
  const std::string subject = NameSiteSubject(site.name());
  const bool lags = !site.is_lag_estimated() && site.lag_seconds() > kSiteLagSecondsMax;
  std::string partial;
  bool has_complete_store = false;
  for (const MemberView& member : survey.members) {
    if (member.site != site.name() || !member.answers()) continue;
    const bool is_partial = member.Count("etcd_server_snapshot_apply_in_progress_total") > 0;
    if (is_partial) partial += (partial.empty() ? ": " : ", ") + member.name() + " has a partial store";
    has_complete_store = has_complete_store || !is_partial;
  }
  // A snapshot can delay the reports on a slow link, while the client ports still answer.
  if (site.has_no_data() || (!partial.empty() && !has_complete_store)) {
    diagnosis->Add(
        Cause::kStandbyUnusable, subject,
        "has no reachable member with a complete store, so it cannot take over" + partial,
        "Keep the primary site running until `keywayctl site status` shows that a member has received its "
        "snapshot. If this persists, look for snapshot_send_failed in the leader's log");
  } else if (site.reachable_members() == 0) {
    diagnosis->Add(Cause::kStandbyUnusable, subject,
                   (lags ? DescribeSiteLag(site) + ". It " : "") + "cannot be reached over the peer network",
                   "Check its members and the link between the sites, and then run `keywayctl site status`");
  } else if (lags) {
    diagnosis->Add(
        Cause::kStandbyLagging, subject, DescribeSiteLag(site),
        "Check the link between the sites, and the disks of this site's members. `keywayctl site status` "
        "shows the progress");
  } else if (!site.has_lag() || site.is_lag_estimated()) {
    diagnosis->AddUnchecked({Promise::kStandby}, subject,
                            "has an unknown lag, because no leader has measured it",
                            "Run `keywayctl site status` in a moment");
  }
}

// From a standby, a lost primary site and a broken link look alike.
void CheckPrimarySite(const Survey& survey, Diagnosis* diagnosis) {
  const keywaypb::SiteStatus& primary = survey.sites.front();
  const bool is_alive = std::ranges::any_of(survey.members, [&](const MemberView& member) {
    return member.answers() && (member.site == primary.name() || HasLeader(member));
  });
  if (!primary.is_primary() || primary.reachable_members() != 0 || is_alive) return;
  const keywaypb::SiteStatus* best = nullptr;
  for (const keywaypb::SiteStatus& site : survey.sites) {
    if (!IsStandbySite(site) || site.reachable_members() == 0 || site.has_no_data() || site.is_fenced())
      continue;
    if (best == nullptr || site.revision() > best->revision()) best = &site;
  }
  if (best == nullptr) return;
  diagnosis->Add(
      Cause::kPrimarySiteLost, NameSiteSubject(primary.name()),
      "is the primary site, and none of its members answers. Site " + ShowSiteName(best->name()) +
          " has had no contact with a leader for " + std::to_string(std::llround(best->lag_seconds())) +
          " s, and is at revision " + std::to_string(best->revision()),
      "Check the primary site and the link to it. Only if that site is lost, run `keywayctl site failover " +
          best->name() + "`");
}

std::vector<std::string> ListNodeOption(const MemberView& member, const std::string& key) {
  const auto found = std::ranges::find(member.node_options, key, &keywaypb::PluginOption::key);
  if (found == member.node_options.end()) return {};
  return {found->values().begin(), found->values().end()};
}

// Returns whether the member's options would let it create a cluster after the loss of its disk.
bool MayBootstrap(const MemberView& member) {
  const auto has_value = [&](const char* key, const char* value) {
    return std::ranges::count(ListNodeOption(member, key), value) != 0;
  };
  return has_value("cluster.state", "new") ||
         (has_value("cluster.state", "auto") && !has_value("cluster.join_only", "true") &&
          !has_value("cluster.read_replica", "true"));
}

// Returns the other sites of which `urls` leads to no member.
std::set<std::string> ListUnlistedSites(const Survey& survey, const std::string& own_site,
                                        const std::vector<std::string>& urls) {
  std::set<std::string> sites;
  for (const keywaypb::SiteStatus& site : survey.sites) {
    const auto is_listed = [&](const MemberView& other) {
      return other.site == site.name() &&
             std::ranges::find_first_of(urls, other.member.peerurls()) != urls.end();
    };
    if (site.name() != own_site && std::ranges::none_of(survey.members, is_listed))
      sites.insert(ShowSiteName(site.name()));
  }
  return sites;
}

// An empty member asks only the nodes that its configuration names. See kernel/replica/membership/bootstrap_rule.h.
void CheckBootstrap(const Survey& survey, const std::string& site, Diagnosis* diagnosis) {
  std::set<std::string> members, unlisted;
  for (const MemberView& member : survey.members) {
    if (member.site != site || !MayBootstrap(member)) continue;
    std::vector<std::string> urls = ListNodeOption(member, "cluster.members");
    for (std::string& url : ListNodeOption(member, "cluster.standby_peer_urls"))
      urls.push_back(std::move(url));
    // With state = "new", an empty member polls no peer.
    if (std::ranges::count(ListNodeOption(member, "cluster.state"), "new") != 0) urls.clear();
    const std::set<std::string> sites = ListUnlistedSites(survey, site, urls);
    if (!sites.empty()) members.insert(member.name());
    unlisted.insert(sites.begin(), sites.end());
  }
  if (members.empty()) return;
  diagnosis->Add(
      Cause::kSiteMayBootstrap, NameSiteSubject(site),
      "would bootstrap a second, empty cluster if its members lost their disks: the configuration of " +
          Joined(members, ", ") + " names no member of site " + Joined(unlisted, " or "),
      "If `keywayctl cluster update` writes the members' files, run it and the install scripts. Otherwise "
      "list the other sites in [cluster] standby_peer_urls. With state = \"new\", that list has no effect, "
      "so "
      "set \"existing\". Then "
      "restart these members one at a time. See /usr/share/doc/keyway/operate/standby-site.md");
}

}  // namespace

uint64_t FindNewestEpoch(const Survey& survey) {
  uint64_t epoch = 0;
  for (const MemberView& member : survey.members) {
    if (member.answers()) epoch = std::max(epoch, GetEpoch(member.status.raftterm()));
  }
  return epoch;
}

std::string AdviseOnEarlierEpoch(bool has_newest_epoch_leader) {
  if (has_newest_epoch_leader) {
    return "Point all clients at the promoted site, and stop the old site or repair the link to it. When it "
           "is "
           "fenced, run `keywayctl site rejoin` to save its writes";
  }
  return "The site that the failover promotes has no leader. Start a majority of its members, and repeat an "
         "interrupted `keywayctl site failover SITE`. To keep the old site instead, see "
         "/usr/share/doc/keyway/operate/site-failover.md";
}

std::string ShowSiteName(const std::string& name) { return name.empty() ? "(unnamed)" : name; }

std::string NameSiteSubject(const std::string& name) { return "site " + ShowSiteName(name); }

void SummarizeSites(const Survey& survey, const std::string& primary_site, uint64_t own_id,
                    keywaypb::InspectClusterResponse* cluster) {
  std::map<std::string, keywaypb::SiteStatus> sites;
  int64_t newest_revision = 0;
  bool has_sites = false;
  for (const keywaypb::MemberReport& member : cluster->members()) {
    // A member that has never started has not named its site.
    if (member.member().name().empty()) continue;
    has_sites = has_sites || !member.site().empty() || member.is_standby();
    keywaypb::SiteStatus& site = sites[member.site()];
    site.set_name(member.site());
    site.set_is_primary(member.site() == primary_site);
    site.set_members(site.members() + 1);
    site.set_voters(site.voters() + (member.member().islearner() ? 0 : 1));
    if (!member.error().empty()) continue;
    const bool is_first = site.reachable_members() == 0;
    site.set_reachable_members(site.reachable_members() + 1);
    site.set_is_fenced((is_first || site.is_fenced()) && member.role() == "fenced");
    site.set_has_no_data((is_first || site.has_no_data()) && member.is_partial());
    if (member.is_partial()) continue;
    site.set_revision(std::max(site.revision(), member.status().header().revision()));
    newest_revision = std::max(newest_revision, site.revision());
  }
  if (!has_sites) return;
  // A fenced member's list is from before the failover. It does not show which site is primary now.
  const auto own = std::ranges::find(cluster->members(), own_id,
                                     [](const keywaypb::MemberReport& one) { return one.member().id(); });
  const bool is_outdated = own != cluster->members().end() && own->role() == "fenced";
  for (auto& [name, site] : sites) {
    site.set_is_primary(site.is_primary() && !is_outdated && !site.is_fenced());
    if (site.is_primary()) *cluster->add_sites() = site;
  }
  for (auto& [name, site] : sites) {
    if (site.is_primary()) continue;
    if (!is_outdated && !site.is_fenced()) SetSiteLag(survey, newest_revision, &site);
    *cluster->add_sites() = site;
  }
}

void CheckSites(const Survey& survey, Diagnosis* diagnosis) {
  if (survey.sites.empty()) return;
  const keywaypb::SiteStatus& primary = survey.sites.front();
  CheckPrimarySite(survey, diagnosis);
  for (const keywaypb::SiteStatus& site : survey.sites) {
    const std::string subject = NameSiteSubject(site.name());
    if (survey.sites.size() > 1) CheckBootstrap(survey, site.name(), diagnosis);
    if (site.is_fenced()) {
      diagnosis->Add(Cause::kSiteFenced, subject,
                     "is fenced, because the cluster has failed over to another site",
                     "Run `keywayctl site rejoin " + site.name() +
                         "` to save its unreplicated writes and make it a standby");
    } else if (IsStandbySite(site) && primary.is_primary()) {
      diagnosis->Include(Promise::kStandby);
      CheckStandbySite(survey, site, diagnosis);
    }
    // A site whose only member votes is a tiebreaker. Unnamed voters are normal while sites are being introduced.
    if (primary.is_primary() && !site.is_primary() && site.voters() != 0 && site.members() > 1 &&
        !site.name().empty()) {
      diagnosis->Add(Cause::kSiteHasVoters, subject,
                     "has voters, although " + ShowSiteName(primary.name()) +
                         " is the primary site, so writes may wait for both sites",
                     "If a switchover was interrupted, run `keywayctl site switchover SITE` for the site "
                     "that should be primary");
    }
  }
}

}  // namespace keyway::doctor
