// SPDX-License-Identifier: Apache-2.0
#include "diagnose/survey.h"

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <future>
#include <set>
#include <thread>
#include <tuple>
#include <utility>

#include "client/endpoints.h"
#include "client/http_get.h"
#include "doctor/catalog.h"
#include "doctor/sites.h"
#include "keyway/abi.h"
#include "output/output.h"
#include "cluster/cluster_history.h"
#include "cluster/quota.h"
#include "output/quoting.h"
#include "cluster/settings.h"
#include "site/sites.h"
#include "text/calendar_time.h"

namespace keyway::ctl {
namespace {

using MemberList = Answer<etcdserverpb::MemberListResponse>;

// Any member lists the others without a leader; one that was not told yet who it is has nobody to list.
constexpr char kNoCluster[] = "etcdserver: no leader";
constexpr char kLearner[] = "etcdserver: rpc not supported for learner";

void ReadMetrics(const Context& context, MemberView* view, std::string* maybe_date = nullptr) {
  view->metrics_page.clear();
  if (HttpGet(context, view->endpoint, "/metrics", &view->metrics_page, &view->metrics_error, maybe_date) == kOk)
    view->metrics.AddText(view->metrics_page);
}

// Returns how far a clock is ahead that showed `seconds` at some moment since `asked_s`.
int64_t MeasureClockAhead(int64_t seconds, int64_t asked_s) {
  return seconds - std::clamp<int64_t>(seconds, asked_s, std::max(asked_s, std::time(nullptr)));
}

// The pages of one that answers.
void ReadPages(const Context& context, MemberView* view) {
  std::string date, error;
  const int64_t asked_s = std::time(nullptr);
  ReadMetrics(context, view, &date);
  if (int64_t seconds = 0; ParseCalendarTime("%a, %d %b %Y %H:%M:%S GMT", date.c_str(), &seconds) != nullptr) {
    view->clock_ahead_s = MeasureClockAhead(seconds, asked_s);
  }
  if (!view->metrics.empty() && !view->HasMetric("keyway_recent_requests")) {
    std::this_thread::sleep_for(std::chrono::seconds(1));
    view->earlier_metrics = std::exchange(view->metrics, {});
    ReadMetrics(context, view);
  }
  const int code = HttpGet(context, view->endpoint, "/keyway/plugins", &view->plugins_page, &error);
  try {
    if (code == kOk) view->plugins = doctor::ParseInventory(Json::parse(view->plugins_page));
  } catch (const Json::exception&) {
    view->plugins_error = "the page is malformed";
  }
  // etcd has no such page, so an HTTP error matters only if the metrics are Keyway's.
  const bool is_keyway = view->HasMetric("keyway_client_connections");
  if (code == kBadConnection || (code != kOk && is_keyway)) view->plugins_error = error;
}

// Any user may list the members, so this read needs no permission for a key.
void ProbeRead(Context context, MemberView* view) {
  // The member has said why it would fail, and waiting for that would only delay the diagnosis.
  const auto is_impaired = [view](const char* reason) { return view->IsImpaired(reason); };
  if (view->status.leader() == 0 || view->Count("keyway_snapshot_awaits_space") > 0 ||
      view->Count("keyway_snapshot_phase") > 0 ||
      view->Count("etcd_server_snapshot_apply_in_progress_total") > 0 ||
      std::ranges::any_of(std::array{"fenced", "log_stalled", "apply_stalled", "catching_up"}, is_impaired)) {
    view->read_error = "it has no leader, or is impaired";
    return;
  }
  context.command_timeout = std::min<std::chrono::nanoseconds>(context.command_timeout, doctor::kReadTimeout);
  Client client(context, {view->endpoint});
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(true);
  etcdserverpb::MemberListResponse response;
  const int code = client.Call(kMemberList, request, &response);
  if (client.status().detail() == KW_DETAIL_NOT_SUPPORTED_FOR_LEARNER) return;
  view->read_error = code == kOk ? "" : client.error();
  view->refuses_token = client.was_token_refused() && !context.shared_token.empty();
}

// Who answers there must be the member itself: its URL may be one that means another machine elsewhere, as
// 127.0.0.1 does, or have changed hands.
MemberView Look(const Context& context, const etcdserverpb::Member& member, uint64_t cluster_id,
                const std::vector<std::string>& endpoints) {
  MemberView view;
  view.member = member;
  view.error = "it has not published a client URL, so it has never started or never reached a quorum";
  for (const std::string& endpoint : endpoints) {
    view.endpoint = endpoint;
    Client client(context, {endpoint});
    const int code = client.Call(kStatus, etcdserverpb::StatusRequest(), &view.status);
    const etcdserverpb::ResponseHeader& header = view.status.header();
    view.error = client.error();
    view.has_tls_failure = client.has_tls_failure();
    if (code == kOk && header.member_id() == member.id() && header.cluster_id() == cluster_id) break;
    if (code != kOk) continue;
    if (header.member_id() == 0) {
      view.error = "the node at " + endpoint + " is running but has not joined a cluster";
      continue;
    }
    view.error = "the node at " + endpoint + " is a different member, " + HexId(header.member_id()) +
                 (header.cluster_id() == cluster_id ? "" : ", of cluster " + HexId(header.cluster_id()));
  }
  if (!view.answers()) return view;
  ReadPages(context, &view);
  ProbeRead(context, &view);
  return view;
}

// Chooses the list of the highest epoch, then of the cluster with the most endpoints, then of the most advanced member.
const MemberList* Choose(const Survey& survey, const std::vector<MemberList>& lists) {
  const auto rank = [&](const MemberList& list) {
    const auto& header = list.response.header();
    return std::tuple(doctor::GetEpoch(header.raft_term()), survey.clusters.at(header.cluster_id()).size(),
                      header.cluster_id(), header.raft_term(), header.revision());
  };
  const MemberList* best = nullptr;
  for (const MemberList& list : lists) {
    if (list.code == kOk && (best == nullptr || rank(list) > rank(*best))) best = &list;
  }
  return best;
}

// Whether more than one node answers as this member at these endpoints: what one has only grows.
bool AreSeveral(const Context& context, uint64_t id, const std::vector<std::string>& endpoints) {
  const auto ask = [&] {
    return AskAll<etcdserverpb::StatusResponse>(
        context, endpoints, [](Client* client, etcdserverpb::StatusResponse* response) {
          return client->Call(kStatus, etcdserverpb::StatusRequest(), response);
        });
  };
  const auto before = ask();
  const auto after = ask();
  const auto is_later = [](const etcdserverpb::StatusResponse& a, const etcdserverpb::StatusResponse& b) {
    return a.raftterm() > b.raftterm() || a.raftappliedindex() > b.raftappliedindex() ||
           a.header().revision() > b.header().revision();
  };
  for (const auto& a : before) {
    for (const auto& b : after) {
      // At an address that leads to several members there may be another one by now.
      const bool are_it = a.response.header().member_id() == id && b.response.header().member_id() == id;
      if (are_it && is_later(a.response, b.response)) return true;
    }
  }
  return false;
}

// Fills in `shared_ids`. They were installed one by one, or copied, and each has founded the cluster for itself.
void FindSharedIds(const Context& context, const std::vector<MemberList>& lists, Survey* out) {
  std::map<uint64_t, std::vector<std::string>> endpoints;
  std::map<uint64_t, std::set<std::string>> urls;  // For clients, as the member itself has them.
  for (const MemberList& list : lists) {
    const auto& header = list.response.header();
    if (list.code != kOk || header.cluster_id() != out->cluster_id) continue;
    endpoints[header.member_id()].push_back(list.endpoint);
    for (const auto& member : list.response.members()) {
      if (member.id() != header.member_id()) continue;
      urls[member.id()].insert(Joined(member.clienturls()));
    }
  }
  for (const auto& [id, places] : endpoints) {
    if (places.size() > 1 && (urls[id].size() > 1 || AreSeveral(context, id, places)))
      out->shared_ids[id] = places;
  }
}

// Fills in `led_endpoints`, and returns the number of leaders.
size_t FindLeaders(const Context& context, Survey* out) {
  std::set<uint64_t> leaders;
  out->led_endpoints.clear();
  std::vector<std::string> endpoints = out->clusters.at(out->cluster_id);
  for (const MemberView& view : out->members) {
    if (view.answers() && std::ranges::count(endpoints, view.endpoint) == 0) endpoints.push_back(view.endpoint);
  }
  for (const auto& answer : ReadHistories(context, endpoints)) {
    MemberView view;
    view.status = answer.response;
    // An impaired member may not have learned of a new leader.
    if (answer.code != kOk || answer.response.leader() == 0 || !view.DescribeImpairment().empty()) continue;
    leaders.insert(answer.response.leader());
    out->led_endpoints[answer.endpoint] = answer.response;
  }
  return leaders.size();
}

std::string WithoutScheme(const std::string& url) {
  const size_t scheme = url.find("://");
  const std::string rest = scheme == std::string::npos ? url : url.substr(scheme + 3);
  return rest.substr(0, rest.find('/'));
}

// Fills in `strangers` and `outsiders`. What is wrong with a member's own endpoint is said of the member.
void FindStrangers(const Context& context, const std::vector<MemberList>& lists, Survey* out) {
  std::set<std::string> known;
  for (const MemberView& view : out->members) {
    for (const std::string& url : view.member.clienturls()) known.insert(WithoutScheme(url));
  }
  for (const MemberList& list : lists) {
    const bool is_told = list.error == kNoCluster || list.error == kLearner;
    if (list.code == kOk || is_told || known.contains(WithoutScheme(list.endpoint))) continue;
    // A fenced member refuses the list, but explains that in its status. A silent node is not waited for again.
    etcdserverpb::StatusResponse status;
    const bool has_status = list.took < std::chrono::seconds(1) &&
                            Client(context, {list.endpoint}).Call(kStatus, etcdserverpb::StatusRequest(), &status) == kOk;
    if (has_status && !status.errors().empty()) {
      MemberView& node = out->outsiders.emplace_back();
      node.endpoint = list.endpoint;
      node.status = status;
      ReadMetrics(context, &node);
    } else {
      out->strangers[list.endpoint] = list.error;
    }
  }
}

// Returns the members that answer in the highest epoch. The leader comes first, because it reaches the most members.
std::vector<const MemberView*> ListCurrentMembers(const Survey& survey) {
  const uint64_t epoch = doctor::FindNewestEpoch(survey);
  std::vector<const MemberView*> views;
  for (const MemberView& view : survey.members) {
    if (!view.answers() || doctor::GetEpoch(view.status.raftterm()) != epoch) continue;
    views.insert(view.status.leader() == view.member.id() ? views.begin() : views.end(), &view);
  }
  return views;
}

// Fills in `settings`. One member collects them from all others, unless it is etcd.
void ReadSettings(const Context& context, Survey* out) {
  std::string error;
  for (const MemberView* view : ListCurrentMembers(*out)) {
    Client client(context, {view->endpoint});
    if (client.Call(kListSettings, keywaypb::ListSettingsRequest(), &out->settings) == kOk) return;
    if (client.status().code != KW_UNIMPLEMENTED) error = client.error();
  }
  out->inspection_error = error;
}

// Adds what only a member knows: the sites, the closed prefixes, the suspects and the age of the findings. The leader
// knows the lag, so it is asked if it answers. etcd does not have the call.
void ReadInspection(const Context& context, Survey* out) {
  const std::vector<const MemberView*> views = ListCurrentMembers(*out);
  if (views.empty()) return;
  const MemberView* const chosen = views.front();
  keywaypb::InspectClusterResponse cluster;
  Client client(context, {chosen->endpoint});
  const int64_t asked_s = std::time(nullptr);
  if (client.Call(kInspectSites, keywaypb::InspectClusterRequest(), &cluster) != kOk) {
    if (client.status().code != KW_UNIMPLEMENTED) out->inspection_error = client.error();
    return;
  }
  out->sites.assign(cluster.sites().begin(), cluster.sites().end());
  out->closed_prefixes.assign(cluster.closed_prefixes().begin(), cluster.closed_prefixes().end());
  out->known_findings.assign(cluster.findings().begin(), cluster.findings().end());
  for (MemberView& view : out->members) {
    for (const keywaypb::MemberReport& report : cluster.members()) {
      if (report.member().id() != view.member.id()) continue;
      view.site = report.site();
      view.is_standby = report.is_standby();
      view.suspects.insert(report.suspects().begin(), report.suspects().end());
      view.node_options = report.node_options();
      view.answers_peers = report.error().empty();
      if (view.plugins.empty() || doctor::HasOptions(report.plugins())) view.plugins = report.plugins();
      // A hung plugin can block the client port and its pages, and then only the report names the plugin.
      const auto is_open_call = [](const keywaypb::Sample& sample) {
        return sample.name() == "keyway_plugin_open_call_seconds";
      };
      const bool uses_report = view.answers() || view.endpoint.empty();  // A joining member has no client URL.
      if (view.metrics.empty() && (!uses_report || std::ranges::all_of(report.samples(), is_open_call))) {
        std::ranges::copy_if(report.samples(), std::back_inserter(view.metrics.samples), is_open_call);
      } else if (view.metrics.empty()) {
        view.metrics.samples.assign(report.samples().begin(), report.samples().end());
        // The report then stands in for all pages, such as those that a port for gRPC alone does not serve.
        view.plugins_error.clear();
        view.clock_ahead_s = MeasureClockAhead(report.time_ms() / 1000, asked_s);
      }
    }
  }
}

// The metrics leave out the prefixes while authentication is enabled, but root can look them up.
void ReadQuotaPrefixes(const Context& context, Survey* survey) {
  const auto has_hidden_prefix = [](const MemberView& member) {
    return !member.metrics.ListValues("keyway_prefix_quota_used_ratio", {"prefix", ""}).empty();
  };
  if (std::ranges::none_of(survey->members, has_hidden_prefix)) return;
  const auto list = ReadQuotaRules(context);
  if (!list.has_value()) return;
  for (const keywaypb::Quota& quota : list->quotas())
    survey->quota_prefixes[quota.id()] = quota.prefix().empty() ? "all keys" : QuoteForTerminal(quota.prefix());
}

// Fills in `adoptions`. A launcher that is adopting etcd's data answers no gRPC, but has a page about itself.
void ReadAdoptions(Context context, const std::vector<MemberList>& lists, Survey* out) {
  std::map<std::string, std::string> silent;  // By address, because a member's URL and an endpoint may be spelled differently.
  for (const MemberList& list : lists) {
    if (list.code != kOk) silent[WithoutScheme(list.endpoint)] = list.endpoint;
  }
  for (const MemberView& view : out->members) {
    if (!view.answers() && !view.endpoint.empty()) silent[WithoutScheme(view.endpoint)] = view.endpoint;
  }
  // Most of these endpoints are down, and have already been waited for.
  context.command_timeout = context.dial_timeout = std::min<std::chrono::nanoseconds>(context.dial_timeout, std::chrono::seconds(1));
  std::map<std::string, std::future<std::string>> pages;
  for (const auto& item : silent) {
    pages[item.second] = std::async(std::launch::async, [&context, &item] {
      std::string page, error;
      return HttpGet(context, item.second, "/keyway/adoption", &page, &error) == kOk ? page : "";
    });
  }
  const auto is_control = [](char byte) { return static_cast<unsigned char>(byte) < ' '; };
  for (auto& [endpoint, page] : pages) {
    // Another server may answer every path with a page of its own.
    const std::string activity = page.get();
    if (!activity.empty() && activity.front() != '<' && std::ranges::none_of(activity, is_control))
      out->adoptions[endpoint] = activity;
  }
}

// What to do if nobody lists the members for these reasons.
std::string AdviceFor(const std::string& errors) {
  const std::pair<const char*, std::string> known[] = {
      {kLearner, "A learner cannot list the members: name a voter in --endpoints"},
      {"etcdserver: user name is empty", "Authentication is enabled: give --user=NAME"},
      {std::strerror(ECONNREFUSED), std::string("No node listens at that address. ") + kHowToStart}};
  std::string advice;
  for (const auto& [error, what] : known) {
    if (errors.find(error) != std::string::npos) advice += ". " + what;
  }
  return advice;
}

// The metrics need no login, so they tell something even if no login works.
std::string DescribeExportedFindings(Context context, const std::vector<MemberList>& lists) {
  context.command_timeout = std::min(context.command_timeout, context.dial_timeout);
  for (const MemberList& list : lists) {
    MemberView node;
    node.endpoint = list.endpoint;
    ReadMetrics(context, &node);
    std::vector<std::string> names;
    for (const doctor::FindingKind& kind : doctor::kFindingKinds) {
      if (node.Count("keyway_finding", {"finding", std::string(kind.name)}) > 0) names.emplace_back(kind.name);
    }
    if (!names.empty()) return ". The metrics of " + list.endpoint + " show these findings: " + Joined(names, ", ");
  }
  return "";
}

}  // namespace

Context ShareLogin(Context context) {
  if (Client client(context); client.can_log_in() && client.Connect() == kOk) context.shared_token = client.token();
  return context;
}

int TakeSurvey(const Context& context, Survey* out) {
  // Not linearizable: it must also work without a majority.
  const auto lists = AskAll<etcdserverpb::MemberListResponse>(
      context, context.flags.endpoints, [](Client* client, etcdserverpb::MemberListResponse* response) {
        return client->Call(kMemberList, etcdserverpb::MemberListRequest(), response);
      });
  std::map<uint64_t, std::vector<std::string>> endpoints;  // By the member that answers there.
  std::string errors;
  for (const MemberList& list : lists) {
    if (list.code != kOk) {
      errors += (errors.empty() ? "" : "; ") + list.error;
      if (list.error == kNoCluster) out->clusters[0].push_back(list.endpoint);
      continue;
    }
    out->clusters[list.response.header().cluster_id()].push_back(list.endpoint);
    endpoints[list.response.header().member_id()].push_back(list.endpoint);
  }
  const MemberList* const chosen = Choose(*out, lists);
  if (chosen == nullptr) ReadAdoptions(context, lists, out);
  if (chosen == nullptr && (!out->clusters.empty() || !out->adoptions.empty())) {
    FindStrangers(context, lists, out);
    return kOk;
  }
  if (chosen == nullptr) {
    return Fail(lists.empty() ? kBadArguments : lists[0].code, errors + AdviceFor(errors) + DescribeExportedFindings(context, lists));
  }
  out->cluster_id = chosen->response.header().cluster_id();
  std::vector<std::future<MemberView>> asked;
  for (const auto& member : chosen->response.members()) {
    std::vector<std::string>& places = endpoints[member.id()];
    places.insert(places.end(), member.clienturls().begin(), member.clienturls().end());
    asked.push_back(std::async(std::launch::async, Look, std::cref(context), std::cref(member),
                               out->cluster_id, std::cref(places)));
  }
  for (auto& one : asked) out->members.push_back(one.get());
  // If the list is from before a failover, the survey starts again with an endpoint that has the current list.
  if (doctor::FindNewestEpoch(*out) > doctor::GetEpoch(chosen->response.header().raft_term())) {
    const std::string endpoint = ListCurrentMembers(*out).front()->endpoint;
    if (std::ranges::count(context.flags.endpoints, endpoint) == 0) {
      Context wider = context;
      wider.flags.endpoints.push_back(endpoint);
      *out = {};
      return TakeSurvey(wider, out);
    }
  }
  ReadAdoptions(context, lists, out);
  ReadSettings(context, out);
  ReadInspection(context, out);
  for (MemberView& view : out->members)
    view.hides_options = !view.plugins.empty() && !doctor::HasOptions(view.plugins);
  ReadQuotaPrefixes(context, out);
  FindSharedIds(context, lists, out);
  if (FindLeaders(context, out) > 1) {
    // During an election, a member follows the old leader for up to two election timeouts.
    std::this_thread::sleep_for(std::chrono::seconds(2));
    FindLeaders(context, out);
  }
  FindStrangers(context, lists, out);
  return kOk;
}

}  // namespace keyway::ctl
