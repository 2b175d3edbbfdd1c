// SPDX-License-Identifier: Apache-2.0
#include "adoption/decision.h"

#include <algorithm>
#include <optional>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "keyway/public_token.h"

namespace keyway::etcd_flags {
namespace {

bool IsVoterIn(const EtcdMembers& members, uint64_t id) {
  const auto member = members.find(id);
  return member != members.end() && !member->second.is_learner;
}

bool IsVoter(const Report& report) { return IsVoterIn(report.members, report.member_id); }

std::string DescribeMember(const EtcdMember& member) {
  return absl::StrCat(member.name.empty() ? "a member that has never started" : member.name, " (",
                      absl::StrJoin(member.peer_urls, ","), ")");
}

// Returns the names and URLs of the source's voters whose ID `matches`.
template <typename Predicate>
std::vector<std::string> ListVoters(const Report& source, Predicate matches) {
  std::vector<std::string> names;
  for (const auto& [id, member] : source.members) {
    if (!member.is_learner && matches(id)) names.push_back(DescribeMember(member));
  }
  return names;
}

// Returns the newest revision that both databases have, and their later compaction.
std::optional<StoreFingerprint> FindCommonRange(const Report& a, const Report& b) {
  const StoreFingerprint range = {.revision = std::min(a.revision, b.revision),
                                  .compact_revision = std::max(a.compact_revision, b.compact_revision)};
  return range.compact_revision <= range.revision ? std::optional(range) : std::nullopt;
}

const StoreFingerprint* FindFingerprint(const std::vector<StoreFingerprint>& all,
                                        const StoreFingerprint& range) {
  const auto found = std::ranges::find_if(all, [&range](const StoreFingerprint& one) {
    return one.revision == range.revision && one.compact_revision == range.compact_revision;
  });
  return found == all.end() ? nullptr : &*found;
}

enum class Comparison { kPending, kEqual, kDifferent, kImpossible };

Comparison CompareCopies(const Report& source, const Report& other) {
  if (other.member_id == source.member_id) return Comparison::kEqual;
  if (other.applied_index == source.applied_index && other.revision != source.revision)
    return Comparison::kDifferent;
  const std::optional<StoreFingerprint> range = FindCommonRange(source, other);
  if (!range.has_value()) return Comparison::kImpossible;
  const StoreFingerprint* const expected = FindFingerprint(source.fingerprints, *range);
  const StoreFingerprint* const found = FindFingerprint(other.fingerprints, *range);
  if (expected == nullptr || found == nullptr) return Comparison::kPending;
  return expected->Matches(*found) ? Comparison::kEqual : Comparison::kDifferent;
}

// Returns why the members must give up, or an empty text. All voters have reported.
std::string FindObstacle(const Report& source, const Reports& reports) {
  for (const auto& [id, member] : source.members) {
    if (!member.is_learner && !reports.at(id).obstacle.empty())
      return absl::StrCat("the voter ", DescribeMember(member), " has given up: ", reports.at(id).obstacle);
  }
  const auto other_users = ListVoters(source, [&](uint64_t id) {
    const Report& voter = reports.at(id);
    return voter.auth_revision == source.auth_revision && voter.auth_digest != source.auth_digest;
  });
  if (!other_users.empty()) {
    return absl::StrCat("the users or roles of ", DescribeMember(source.members.at(source.member_id)),
                        " differ from those of ", absl::StrJoin(other_users, " and "),
                        ", so a copy is damaged. Start etcd again, find that copy by running `etcdctl user "
                        "get` and `etcdctl role get` on each member, and replace its member");
  }
  const auto differing = ListVoters(
      source, [&](uint64_t id) { return CompareCopies(source, reports.at(id)) == Comparison::kDifferent; });
  if (differing.empty()) return "";
  return absl::StrCat(
      "the keys of ", DescribeMember(source.members.at(source.member_id)), " differ from those of ",
      absl::StrJoin(differing, " and "),
      ", so a copy is damaged. Start etcd again, find that copy with `etcdctl endpoint hashkv "
      "--cluster`, and replace its member");
}

// All voters have reported, and there is no obstacle.
Decision ChooseNextStep(const Report& own, const Report& source, const Reports& reports) {
  const bool is_source = own.member_id == source.member_id;
  const bool has_import = source.import.id != 0 && source.import.term >= FindHighestTerm(reports);
  if (is_source && !has_import) return {Action::kImport};
  if (!ListMissingFingerprints(own.member_id, reports).empty()) return {Action::kHash};
  const std::string& source_name = source.members.at(source.member_id).name;
  if (!has_import)
    return {Action::kWait, "waiting for " + source_name + ", which imports the most advanced copy"};
  if (own.verified_import != source.import.id) return {Action::kVerify};
  const auto unverified = ListVoters(source, [&](uint64_t id) {
    const Report& voter = reports.at(id);
    return voter.verified_import != source.import.id || CompareCopies(source, voter) == Comparison::kPending;
  });
  if (!unverified.empty())
    return {Action::kWait, absl::StrCat("waiting for the checks of ", absl::StrJoin(unverified, ", "))};
  if (!is_source) {
    return own.is_sealed ? Decision{Action::kWait, "waiting for " + source_name + " to start the cluster"}
                         : Decision{Action::kSeal};
  }
  const auto open =
      ListVoters(source, [&](uint64_t id) { return id != own.member_id && !reports.at(id).is_sealed; });
  if (open.empty()) return {Action::kCommit};
  return {Action::kWait, absl::StrCat("waiting for ", absl::StrJoin(open, ", "), " to confirm the switch")};
}

}  // namespace

const Report& ChooseSource(const Reports& reports) {
  const auto rank = [](const auto& item) {
    return std::tuple(IsVoter(item.second), item.second.last, item.second.applied_index, item.first);
  };
  return std::ranges::max_element(reports, {}, rank)->second;
}

const Report& ChooseToken(const Reports& reports) {
  const Report& source = ChooseSource(reports);
  std::map<std::string, int> voter_counts;
  for (const auto& [id, report] : reports) {
    if (IsVoterIn(source.members, id)) ++voter_counts[report.token];
  }
  const auto rank = [&](const auto& item) {
    const std::string& token = item.second.token;
    return std::tuple(IsVoterIn(source.members, item.first) && !token.empty(), !IsPublicToken(token),
                      voter_counts[token], item.first == source.member_id);
  };
  return std::ranges::max_element(reports, {}, rank)->second;
}

uint64_t FindHighestTerm(const Reports& reports) {
  const Report& source = ChooseSource(reports);
  uint64_t term = source.term;
  // A learner's term comes from a voter. Leaving learners out lets all members find the same term.
  for (const auto& [id, report] : reports) {
    if (IsVoterIn(source.members, id)) term = std::max(term, report.term);
  }
  return term;
}

std::vector<StoreFingerprint> ListMissingFingerprints(uint64_t own_id, const Reports& reports) {
  const Report& source = ChooseSource(reports);
  std::vector<StoreFingerprint> missing;
  for (const auto& [id, other] : reports) {
    const bool is_concerned = own_id == source.member_id || own_id == id;
    if (!is_concerned || id == source.member_id || !IsVoterIn(source.members, id)) continue;
    const std::optional<StoreFingerprint> range = FindCommonRange(source, other);
    if (range.has_value() && FindFingerprint(reports.at(own_id).fingerprints, *range) == nullptr &&
        FindFingerprint(missing, *range) == nullptr) {
      missing.push_back(*range);
    }
  }
  return missing;
}

std::vector<std::string> ListUncomparedVoters(const Reports& reports) {
  const Report& source = ChooseSource(reports);
  return ListVoters(source, [&](uint64_t id) {
    return reports.contains(id) && CompareCopies(source, reports.at(id)) == Comparison::kImpossible;
  });
}

Decision Decide(uint64_t own_id, const Reports& reports, bool has_formed) {
  const Report& own = reports.at(own_id);
  if (!own.obstacle.empty()) return {Action::kRefuse, own.obstacle};
  if (has_formed && (own.is_sealed || !IsVoter(own))) return {Action::kJoin};
  if (has_formed) {
    return {
        Action::kRefuse,
        "the cluster already runs Keyway, but this directory is not sealed, so etcd may have accepted writes "
        "here that Keyway lacks. To give them up, move the directory away and replace this member"};
  }
  const Report& source = ChooseSource(reports);
  const auto silent = ListVoters(source, [&](uint64_t id) { return !reports.contains(id); });
  if (!silent.empty() && own.is_sealed && own.verified_import != 0) {
    return {Action::kWait,
            absl::StrCat("waiting for ", absl::StrJoin(silent, ", "),
                         " to start the cluster. If that takes long, read the other members' logs")};
  }
  if (!silent.empty() || !IsVoter(source)) {
    return {Action::kWait,
            absl::StrCat("waiting for ", absl::StrJoin(silent, ", "),
                         ". Every voter must run this release of Keyway with --adopt-etcd-data. If a "
                         "voter has lost its data, put etcd back and remove that member first")};
  }
  if (!source.members.contains(own_id)) return {Action::kRefuse, kRemovedText};
  if (std::string obstacle = FindObstacle(source, reports); !obstacle.empty())
    return {Action::kRefuse, std::move(obstacle)};
  return ChooseNextStep(own, source, reports);
}

}  // namespace keyway::etcd_flags
