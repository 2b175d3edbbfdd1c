// SPDX-License-Identifier: Apache-2.0
#include "adoption/decision.h"

#include <algorithm>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"

namespace keyway::etcd_flags {
namespace {

bool IsVoter(const Report& report) {
  const auto self = report.members.find(report.member_id);
  return self != report.members.end() && !self->second.is_learner;
}

// Returns the names and URLs of the source's voters whose ID `matches`.
template <typename Predicate>
std::vector<std::string> ListVoters(const Report& source, Predicate matches) {
  std::vector<std::string> names;
  for (const auto& [id, member] : source.members) {
    if (!member.is_learner && matches(id))
      names.push_back(absl::StrCat(member.name, " (", absl::StrJoin(member.peer_urls, ","), ")"));
  }
  return names;
}

// A write is acknowledged only after a majority has stored it and a leader has marked it as committed. Returns the voters
// that may have done the latter for a write which the source lacks.
std::vector<std::string> FindPossibleLoss(const Report& source, const Reports& reports) {
  const auto list_ahead = [&](uint64_t Report::* index) {
    return ListVoters(source, [&](uint64_t id) { return reports.at(id).*index > source.applied_index; });
  };
  const size_t voter_count = ListVoters(source, [](uint64_t) { return true; }).size();
  if (2 * list_ahead(&Report::last_write_index).size() <= voter_count) return {};
  return list_ahead(&Report::commit_index_max);
}

}  // namespace

void KeepPossibleCommits(const Report& earlier, Report* report) {
  if (earlier.cluster_id != report->cluster_id || earlier.member_id != report->member_id) return;
  report->commit_index_max =
      std::max(report->commit_index_max, std::min(earlier.commit_index_max, report->last_write_index));
}

const Report& ChooseSource(const Reports& reports) {
  const auto rank = [](const auto& item) {
    return std::tuple(IsVoter(item.second), item.second.applied_index, item.first);
  };
  return std::ranges::max_element(reports, {}, rank)->second;
}

Decision Decide(uint64_t own_id, const Reports& reports, bool has_formed) {
  const Report& own = reports.at(own_id);
  if (has_formed && (own.is_sealed || !IsVoter(own))) return {Action::kJoin};
  if (has_formed) {
    return {Action::kRefuse,
            "the cluster already runs Keyway, but this directory is not sealed, so etcd may have accepted "
            "writes here "
            "that Keyway lacks. To give them up, move the directory away and replace this member"};
  }
  const Report& source = ChooseSource(reports);
  const auto silent = ListVoters(source, [&](uint64_t id) { return !reports.contains(id); });
  if (!silent.empty() || !IsVoter(source)) {
    return {Action::kWait, absl::StrCat("waiting for ", absl::StrJoin(silent, ", "),
                                        ". Every voter must run Keyway with --adopt-etcd-data. If a voter "
                                        "has lost its data, put etcd back and remove that member first")};
  }
  if (const auto ahead = FindPossibleLoss(source, reports); !ahead.empty()) {
    return {Action::kRefuse,
            absl::StrCat(
                "etcd was not stopped cleanly on ", absl::StrJoin(ahead, ", "),
                ". The newest database ends at entry ", source.applied_index,
                ", and the WAL has later writes that may have been acknowledged. Start etcd again on all "
                "members, wait until it is healthy, stop it with SIGTERM, and start Keyway")};
  }
  if (source.member_id != own_id) {
    if (source.has_imported && !own.is_sealed) return {Action::kSeal};
    return {Action::kWait, absl::StrCat("waiting for ", source.members.at(source.member_id).name,
                                        ", which imports the most advanced copy")};
  }
  if (!own.has_imported) return {Action::kImport};
  const auto open =
      ListVoters(source, [&](uint64_t id) { return id != own_id && !reports.at(id).is_sealed; });
  if (open.empty()) return {Action::kCommit};
  return {Action::kWait, absl::StrCat("waiting for ", absl::StrJoin(open, ", "), " to confirm the switch")};
}

}  // namespace keyway::etcd_flags
