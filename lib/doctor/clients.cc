// SPDX-License-Identifier: Apache-2.0
//
// The rules for requests that fail or are refused, and for clients that use up a member's watches or connections.
#include <algorithm>
#include <cmath>
#include <optional>
#include <string>
#include <vector>

#include "doctor/rules.h"
#include "limits/rule.h"

namespace keyway::doctor {
namespace {

constexpr double kFailuresMin = 10, kFailedShareMin = 0.05;
constexpr double kRefusalsMin = 5;
constexpr double kDenialsMin = 10, kDeniedShareMin = 0.5;
constexpr double kConnectionShareMax = 0.85;  // One address may use 8/9 of the connections.
constexpr char kRunawayPage[] = "/usr/share/doc/keyway/operate/runaway-client.md";

struct RecentRequests {
  double total = 0, failed = 0, refused = 0;
};

std::optional<RecentRequests> CountRecentRequests(const MemberView& member) {
  const std::string recent = "keyway_recent_requests", handled = "grpc_server_handled_total";
  if (member.HasMetric(recent)) {
    return RecentRequests{member.Count(recent), member.Count(recent, {"outcome", "failed"}),
                          member.Count(recent, {"outcome", "refused"})};
  }
  if (member.earlier_metrics.empty()) return std::nullopt;
  const auto count = [&](const Label& label) {
    return member.Count(handled, label) - member.earlier_metrics.Sum(handled, label).value_or(0);
  };
  RecentRequests requests = {.total = count({})};
  for (const std::string code :
       {"DeadlineExceeded", "Unavailable", "ResourceExhausted", "Internal", "DataLoss"})
    requests.failed += count({"grpc_code", code});
  return requests;
}

std::string ShowShare(double count, double total) {
  return std::to_string(std::llround(count)) + " of " + std::to_string(std::llround(total)) +
         " recent requests (" + std::to_string(std::llround(100 * count / std::max(total, count))) + " %)";
}

// Clients choose their names, so a printed command contains only words that no shell interprets.
bool IsShellWord(const std::string& text) {
  return text.find_first_not_of("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._:@-") ==
         std::string::npos;
}

// Returns the advice to lift the limit with this name, which is empty if it is unknown.
std::string AdviseOnLimit(const std::string& name) {
  const std::optional<limits::Rule> rule = name.empty() ? std::nullopt : limits::DecodeRule(name, "");
  if (!rule.has_value() || !IsShellWord(rule->selector.user + rule->selector.prefix))
    return "Find the rule with `keywayctl limit list`, and raise or remove it";
  const limits::Selector& selector = rule->selector;
  std::string flags;
  if (!selector.user.empty()) flags += " --for-user=" + selector.user;
  if (selector.address.has_value()) flags += " --address=" + limits::FormatNetwork(*selector.address);
  if (!selector.prefix.empty()) flags += " --prefix=" + selector.prefix;
  return "When the client is fixed, or if the rule is wrong, run `keywayctl limit remove" + flags + "`";
}

// The rules are replicated, so they give one finding for the cluster.
void CheckAdmission(const Survey& survey, Diagnosis* diagnosis) {
  double total = 0, refused = 0, most_refused = 0;
  const MemberView *refusing = nullptr, *blocking = nullptr;
  for (const MemberView& member : survey.members) {
    const RecentRequests requests = CountRecentRequests(member).value_or(RecentRequests());
    total += requests.total;
    refused += requests.refused;
    if (requests.refused > most_refused) refusing = &member;
    most_refused = std::max(most_refused, requests.refused);
    if (member.Count("keyway_admission_blocking_rules") > 0) blocking = &member;
  }
  if (blocking != nullptr) {
    const int64_t count = std::llround(blocking->Count("keyway_admission_blocking_rules"));
    const std::string rule = blocking->FindSuspect("blocking_rule");
    diagnosis->Add(Cause::kClientBlocked, "cluster",
                   "blocks all requests that match " + (rule.empty() ? "a limit" : "the limit for " + rule) +
                       (count > 1 ? ", and has " + std::to_string(count) + " such limits" : ""),
                   AdviseOnLimit(rule), rule);
  }
  if (refusing == nullptr || refused < kRefusalsMin) return;
  const std::string client = refusing->FindSuspect("refused_client"),
                    rule = refusing->FindSuspect("refusing_rule");
  diagnosis->Add(Cause::kRequestsRefused, "cluster",
                 "refused " + ShowShare(refused, total) + " because of " +
                     (rule.empty() ? "a rate limit" : "the limit for " + rule) +
                     (client.empty() ? "" : ", above all those of " + client),
                 AdviseOnLimit(rule) + ". `keywayctl top` shows the refusals by client. See " + kRunawayPage,
                 client);
}

// Single denials are a policy's purpose. A policy that denies most requests is wrong, or a client is.
void CheckDenials(const Survey& survey, Diagnosis* diagnosis) {
  double total = 0, denied = 0;
  std::vector<std::string> names;
  for (const MemberView& member : survey.members) {
    const double own_total = member.Count("keyway_recent_requests");
    const double own_denied = member.Count("keyway_recent_requests", {"outcome", "denied"});
    if (own_denied < std::max(kDenialsMin, kDeniedShareMin * own_total)) continue;
    total += own_total;
    denied += own_denied;
    names.push_back(member.name());
  }
  if (names.empty()) return;
  diagnosis->Add(
      Cause::kRequestsRefused, "cluster",
      "denied " + ShowShare(denied, total) + " on " + Joined(names, ", ") + " because of an access policy",
      "Find the clients with `keywayctl top`. Their errors and the audit log show the denials. Correct the "
      "policy or the clients");
}

void CheckFailures(const MemberView& member, Diagnosis* diagnosis) {
  const std::optional<RecentRequests> requests = CountRecentRequests(member);
  if (!requests.has_value()) {
    return diagnosis->AddUnchecked({Promise::kRequests}, member.name(), "does not report its recent requests",
                                   "Run `keywayctl doctor`, which measures them");
  }
  if (requests->failed < std::max(kFailuresMin, kFailedShareMin * requests->total)) return;
  const std::string client = member.FindSuspect("failed_client");
  diagnosis->Add(Cause::kRequestsFailing, member.name(),
                 "failed " + ShowShare(requests->failed, requests->total) +
                     " with a timeout, overload or server error" +
                     (client.empty() ? "" : ", above all those of " + client),
                 AdviseOnRequests(member), client);
}

// `resource` is an order of `keywayctl top`, and `option` the option of [[api]] that limits it.
void ReportHolder(const MemberView& member, Cause cause, const std::string& text, const std::string& resource,
                  const std::string& option, Diagnosis* diagnosis) {
  const std::string address = member.FindSuspect(resource + "_holder");
  const std::string close =
      address.empty() || !IsShellWord(address)
          ? ""
          : "Fix the client, and close its connections with `keywayctl disconnect --address=" + address +
                "`. ";
  diagnosis->Add(cause, member.name(), text + (address.empty() ? "" : ". " + address + " holds the most"),
                 close + "`keywayctl top --sort " + resource +
                     "` ranks the clients. If they need that many, raise [[api]] " + option + ". See " +
                     kRunawayPage,
                 address);
}

void CheckHoldings(const MemberView& member, Diagnosis* diagnosis) {
  if (member.Count("keyway_client_streams_exhausted") > 0) {
    ReportHolder(member, Cause::kWatchesExhausted,
                 "refuses new watches and streams, because a client has used up its share of their memory",
                 "watches", "stream_memory_bytes", diagnosis);
  }
  const double count = member.Count("keyway_client_connections");
  const double limit = member.Count("keyway_client_connections_max");
  if (limit > 0 && count >= kConnectionShareMax * limit) {
    ReportHolder(member, Cause::kConnectionsExhausted,
                 "has " + std::to_string(std::llround(count)) + " of at most " +
                     std::to_string(std::llround(limit)) + " client connections",
                 "connections", "max_connections", diagnosis);
  }
}

}  // namespace

std::string DescribeDelayCause(const MemberView& member) {
  if (const std::string rule = member.FindSuspect("delaying_rule"); !rule.empty())
    return "the limit for " + rule;
  const std::string plugin = member.FindSuspect("delaying_plugin");
  return plugin.empty() ? "a rate limit" : "the admission plugin " + plugin;
}

void ReportDelays(const MemberView& member, const std::string& text, Diagnosis* diagnosis) {
  // The rules are replicated, and a rule that also refuses requests has its finding already.
  const std::string rule = member.FindSuspect("delaying_rule");
  const bool is_refusing = member.Count("keyway_recent_requests", {"outcome", "refused"}) >= kRefusalsMin &&
                           member.FindSuspect("refusing_rule") == rule;
  if (is_refusing || diagnosis->Has(Cause::kRequestsDelayed, "cluster")) return;
  const std::string advice = member.FindSuspect("delaying_plugin").empty()
                                 ? AdviseOnLimit(rule) +
                                       ". If the delay is intended, set the limit again with --expires, "
                                       "which makes this finding a note"
                                 : "Check the options of that plugin";
  diagnosis->Add(Cause::kRequestsDelayed, "cluster", text,
                 advice + ". `keywayctl top` shows the clients and the queues. See " + kRunawayPage);
}

std::string AdviseOnRequests(const MemberView& member) {
  std::string advice = DescribeAwaitedPlugins(member, /*seconds_min=*/1);
  if (!advice.empty()) advice = "Check the plugins and their services: it has waited " + advice + ". ";
  if (member.Count("keyway_policy_failed_total") > 0)
    advice += "Check the service of its access policy, which has failed to decide requests. ";
  for (const std::string& plugin : member.metrics.ListLabels("keyway_auth_last_failure_streak", "plugin"))
    advice += "Check the service of the plugin " + plugin + ", which has failed to decide logins. ";
  return advice +
         "Look for an overload with `keywayctl top`, and for slow_request in its log. Check its network to "
         "the leader, and the services that its plugins call. See " +
         kRunawayPage;
}

void CheckClients(const Survey& survey, Diagnosis* diagnosis) {
  CheckAdmission(survey, diagnosis);
  CheckDenials(survey, diagnosis);
  for (const MemberView& member : survey.members) {
    if (member.metrics.empty()) continue;
    CheckFailures(member, diagnosis);
    CheckHoldings(member, diagnosis);
  }
}

}  // namespace keyway::doctor
