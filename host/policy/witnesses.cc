// SPDX-License-Identifier: Apache-2.0
#include "host/policy/witnesses.h"

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"

namespace keyway::core {
namespace {

constexpr uint64_t kConfirmAgainMs = 500;
constexpr uint64_t kFirstWaitingLogMs = 3000, kWaitingLogEveryMs = 30'000;

bool HasStartedMemberAt(const Membership& members, const std::string& url) {
  std::vector<std::string> urls = {url};
  if (!NormalizeUrls(&urls).ok()) return false;
  return std::ranges::any_of(members.members(), [&urls](const auto& item) {
    return item.second.incarnation != 0 && std::ranges::contains(item.second.peer_urls, urls.front());
  });
}

}  // namespace

void Witnesses::SetBackupTestimony(restore::Testimony testimony) {
  backup_ = std::move(testimony);
  Tick();
}

std::string Witnesses::FindOwnObjection() const {
  const StartPolicy& start = kernel_.config().policy.start;
  std::vector<std::string> objections;
  if (start.has_backup_witness && !backup_.objection.empty()) objections.push_back(backup_.objection);
  std::vector<std::string> absent = start.is_auto ? start.standby_peer_urls : std::vector<std::string>();
  std::erase_if(absent,
                [this](const std::string& url) { return HasStartedMemberAt(kernel_.members(), url); });
  if (!absent.empty()) {
    objections.push_back(
        absl::StrCat("these nodes of [cluster] standby_peer_urls have not joined as empty members: ",
                     absl::StrJoin(absent, ", ")));
  }
  return absl::StrJoin(objections, "; ");
}

std::string Witnesses::Explain() const {
  const Rules::ValuesByName& rules = kernel_.rules().OfKind(KW_RULE_RESTORE);
  if (std::string own = FindOwnObjection(); !own.empty()) return own;
  std::vector<std::string> names;
  for (const auto& [id, member] : kernel_.members().members()) {
    if (rules.contains(NameWaitingRule(member.name)))
      names.push_back(member.name + (member.incarnation == 0 ? " (not started)" : " (its log says why)"));
  }
  if (names.empty()) return "a member was removed before it had ruled out earlier data";
  return "these members have not ruled out earlier data: " + absl::StrJoin(names, ", ");
}

void Witnesses::ProposeConfirmations() {
  const StartPolicy& start = kernel_.config().policy.start;
  const bool speaks_for_absent = start.has_witnesses && (!start.has_backup_witness || backup_.is_shared);
  std::set<std::string> of_started_members;
  std::string own;
  for (const auto& [id, member] : kernel_.members().members()) {
    if (member.incarnation != 0) of_started_members.insert(NameWaitingRule(member.name));
    if (id == kernel_.identity().member_id) own = NameWaitingRule(member.name);
  }
  std::vector<std::string> confirmed;
  for (const auto& [name, value] : kernel_.rules().OfKind(KW_RULE_RESTORE)) {
    const bool is_of_absent =
        name.starts_with(restore::kWaitingRulePrefix) && !of_started_members.contains(name);
    if (name == own || (is_of_absent && speaks_for_absent)) confirmed.push_back(name);
  }
  for (const std::string& name : confirmed) kernel_.ProposeRestoreRuleEnd(name);
  next_proposal_ms_ = kernel_.now_ms() + kConfirmAgainMs;
}

void Witnesses::Tick() {
  if (kernel_.is_partial() || !kernel_.closure().is_waiting()) return;
  const uint64_t now_ms = kernel_.now_ms();
  const std::string objection = FindOwnObjection();
  // A standby's configuration names no witnesses, so its silence means nothing.
  if (objection.empty() && kernel_.raft().IsVoter() && now_ms >= next_proposal_ms_) ProposeConfirmations();
  if (next_log_ms_ == 0) next_log_ms_ = now_ms + kFirstWaitingLogMs;
  if (now_ms < next_log_ms_ || kernel_.closure().progress().has_value()) return;
  next_log_ms_ = now_ms + kWaitingLogEveryMs;
  Log(kernel_.logger(), KW_LOG_WARN, "new_cluster_waiting",
      {{"reason", Explain()},
       {"hint",
        "to restore a backup, run `keywayctl restore SOURCE`. To begin without data, run `keywayctl restore "
        "--start-empty`"}});
}

std::string Witnesses::StartEmpty() {
  if (!kernel_.closure().is_waiting()) return "";
  if (kernel_.closure().progress().has_value()) return "a restore is unfinished. Finish or abort it first";
  if (kernel_.keys().key_count() != 0) {
    return "the cluster is not empty, because it began from [cluster] restore_from. Run `keywayctl restore "
           "SOURCE` with "
           "the backup that it shall serve";
  }
  for (const auto& [name, value] : kernel_.rules().OfKind(KW_RULE_RESTORE)) {
    if (name.starts_with(restore::kWaitingRulePrefix)) kernel_.ProposeRestoreRuleEnd(name);
  }
  return "";
}

}  // namespace keyway::core
