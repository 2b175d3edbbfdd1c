// SPDX-License-Identifier: Apache-2.0
#include "prefix/rule_propagation.h"

#include <chrono>
#include <cstdint>
#include <utility>

#include "absl/strings/str_cat.h"
#include "output/progress.h"
#include "site/sites.h"

namespace keyway::ctl {
namespace {

constexpr std::chrono::milliseconds kPropagationPoll{25};
constexpr int kOwnReportAttempts = 3;

// Returns an empty text if the member has applied the entry.
std::string DescribeMemberLag(const keywaypb::MemberReport& report, uint64_t index) {
  if (!report.error().empty())
    return report.member().name().empty() ? "has never started" : "does not respond";
  // The log of a fenced member belongs to another history, so its index proves nothing.
  if (report.role() == "fenced") return "is fenced";
  if (report.is_partial()) return "is waiting for a snapshot";
  const uint64_t applied = report.status().raftappliedindex();
  if (applied >= index) return "";
  return absl::StrCat("is ", index - applied, index - applied == 1 ? " log entry" : " log entries",
                      " behind");
}

// Returns 0 if the member sent no report.
uint64_t FindAppliedIndex(const keywaypb::InspectClusterResponse& cluster, uint64_t member_id) {
  for (const keywaypb::MemberReport& report : cluster.members()) {
    if (report.member().id() == member_id && !report.is_partial()) return report.status().raftappliedindex();
  }
  return 0;
}

// `*index` stays fixed once it is known, so that members can reach it while clients keep writing.
void CheckPropagation(Client* client, uint64_t* index, RulePropagation* result) {
  PrefixRules rules;
  keywaypb::InspectClusterResponse cluster;
  if (client->Call(kListClosedPrefixes, {}, &rules) != kOk ||
      client->Call(kInspectSites, {}, &cluster) != kOk) {
    result->error = client->error();
    return;
  }
  const uint64_t member_id = rules.header().member_id();
  if (*index == 0) *index = FindAppliedIndex(cluster, member_id);
  if (cluster.header().member_id() != member_id || *index == 0) {
    result->error = client->endpoint() + " did not report its own state";
    return;
  }
  *result = {.rules = std::move(rules), .member_count = cluster.members_size(), .lagging = {}, .error = {}};
  for (const keywaypb::MemberReport& report : cluster.members()) {
    std::string reason = DescribeMemberLag(report, *index);
    if (reason.empty()) continue;
    result->lagging.push_back({report.member().name(), HexId(report.member().id()), std::move(reason)});
  }
}

}  // namespace

RulePropagation AwaitRulePropagation(Client* client, Deadline deadline) {
  Progress progress;
  progress.Report("waiting for all members");
  RulePropagation result;
  uint64_t index = 0;
  for (int attempts = 1;; ++attempts) {
    CheckPropagation(client, &index, &result);
    const Deadline now = std::chrono::steady_clock::now();
    if (result.member_count != 0 && result.lagging.empty()) return result;
    // A busy member can be late with its own report, without which no other member can be judged.
    const bool lacks_own_report = result.member_count == 0 && client->status().ok();
    if (now >= deadline && (!lacks_own_report || attempts >= kOwnReportAttempts)) return result;
    client->SleepUntil(now + kPropagationPoll);
  }
}

}  // namespace keyway::ctl
