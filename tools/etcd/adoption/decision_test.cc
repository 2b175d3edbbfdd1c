// SPDX-License-Identifier: Apache-2.0
#include "adoption/decision.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>

namespace keyway::etcd_flags {
namespace {

constexpr uint64_t kVoters = 3;

Report MakeCleanReport(uint64_t id, uint64_t index) {
  return {.member_id = id,
          .term = 1,
          .last = {1, index},
          .applied_index = index,
          .revision = static_cast<int64_t>(index),
          .members = {{0, {"a"}}, {1, {"b"}}, {2, {"c"}}}};
}

Reports MakeCleanReports(std::initializer_list<uint64_t> indexes) {
  Reports reports;
  for (const uint64_t index : indexes) {
    const uint64_t id = reports.size();
    reports[id] = MakeCleanReport(id, index);
  }
  return reports;
}

TEST(AdoptionDecision, NamesTheVotersThatItWaitsFor) {
  Reports reports = MakeCleanReports({9, 5});
  reports[0].members[2].peer_urls = {"https://c:2380"};
  const Decision decision = Decide(0, reports, false);
  EXPECT_EQ(decision.action, Action::kWait);
  EXPECT_TRUE(decision.reason.starts_with("waiting for c (https://c:2380).")) << decision.reason;
}

TEST(AdoptionDecision, TheMostAdvancedCopyDecidesWhoTheVotersAre) {
  Reports reports = MakeCleanReports({5, 9, 5});
  reports[1].members[3] = {"added"};
  EXPECT_TRUE(Decide(0, reports, false).reason.starts_with("waiting for added"));
  reports[1].members[3].is_learner = true;
  EXPECT_EQ(Decide(1, reports, false).action, Action::kImport);
  reports.erase(2);
  reports[1].members.erase(2);
  EXPECT_EQ(Decide(1, reports, false).action, Action::kImport);
}

TEST(AdoptionDecision, ALearnerIsNeverTheSourceAndMayJoinLate) {
  Reports reports = MakeCleanReports({5, 5, 6});
  for (auto& [id, report] : reports) report.members[2].is_learner = true;
  EXPECT_EQ(ChooseSource(reports).member_id, 1U);
  EXPECT_EQ(Decide(2, {{2, reports[2]}}, false).action, Action::kWait);
  EXPECT_EQ(Decide(2, {{2, reports[2]}}, true).action, Action::kJoin);
  EXPECT_EQ(Decide(0, {{0, reports[0]}}, true).action, Action::kRefuse);
}

TEST(AdoptionDecision, TheSourceIsTheVoterThatWouldWinAnElection) {
  Reports reports = MakeCleanReports({5, 9, 7});
  reports[0].last = {1, 10};
  EXPECT_EQ(ChooseSource(reports).member_id, 0U) << "its WAL is longer, although its database is behind";
  reports[2].last.term = 2;
  EXPECT_EQ(ChooseSource(reports).member_id, 2U) << "a later term replaces the longer log";
}

TEST(AdoptionDecision, TheClusterTakesTheVotersMostCommonSecretToken) {
  const auto choose = [](const std::array<const char*, kVoters + 1>& tokens) {
    Reports reports =
        MakeCleanReports({5, 5, 9, 5});  // The third member is the source, and the last one a learner.
    for (auto& [id, report] : reports) {
      report.members[kVoters] = {.name = "d", .is_learner = true};
      report.token = tokens.at(id);
    }
    return ChooseToken(reports).token;
  };
  EXPECT_EQ(choose({"s3cr3t", "s3cr3t", "etcd-cluster", ""}), "s3cr3t");
  EXPECT_EQ(choose({"s3cr3t", "etcd-cluster", "etcd-cluster", ""}), "s3cr3t");
  EXPECT_EQ(choose({"s3cr3t", "s3cr3t", "0th3r", "0th3r"}), "s3cr3t");
  EXPECT_EQ(choose({"s3cr3t", "0th3r", "th1rd", "s3cr3t"}), "th1rd");
  EXPECT_EQ(choose({"", "", "etcd-cluster", "s3cr3t"}), "etcd-cluster") << "an empty token is never chosen";
}

// Lets the members act until they can only wait, seal or refuse. `digests` are those of their keys.
std::vector<Action> RunChecks(Reports* reports, std::array<uint64_t, kVoters> digests = {}) {
  std::vector<Action> actions(kVoters);
  for (int round = 0; round < 4; ++round) {
    for (auto& [id, report] : *reports) {
      actions[id] = Decide(id, *reports, false).action;
      if (actions[id] == Action::kImport)
        report.import = {.id = report.import.id + 1, .term = FindHighestTerm(*reports)};
      if (actions[id] == Action::kVerify) report.verified_import = ChooseSource(*reports).import.id;
      if (actions[id] != Action::kHash) continue;
      for (StoreFingerprint range : ListMissingFingerprints(id, *reports)) {
        range.keys_digest = digests[id];
        report.fingerprints.push_back(range);
      }
    }
  }
  return actions;
}

TEST(AdoptionDecision, NoMemberSealsIfAnyCopyDiffers) {
  Reports equal = MakeCleanReports({5, 7, 9});
  EXPECT_EQ(RunChecks(&equal), (std::vector{Action::kSeal, Action::kSeal, Action::kWait}));
  EXPECT_EQ(equal[2].fingerprints.size(), 2U) << "each copy is compared up to its own revision";
  for (uint64_t damaged = 0; damaged < kVoters; ++damaged) {
    Reports reports = MakeCleanReports({5, 7, 9});
    std::array<uint64_t, kVoters> digests = {};
    digests[damaged] = 1;
    EXPECT_EQ(RunChecks(&reports, digests), std::vector(kVoters, Action::kRefuse)) << damaged;
  }
  Reports short_copy = MakeCleanReports({9, 9, 9});
  short_copy[2].revision = 8;
  EXPECT_EQ(RunChecks(&short_copy), std::vector(kVoters, Action::kRefuse));
}

TEST(AdoptionDecision, UsersAndRolesMustBeEqualAtTheSameAuthRevision) {
  for (uint64_t damaged = 0; damaged < kVoters; ++damaged) {
    Reports reports = MakeCleanReports({9, 9, 9});
    reports[damaged].auth_digest = 1;
    EXPECT_EQ(RunChecks(&reports), std::vector(kVoters, Action::kRefuse)) << damaged;
  }
  Reports behind = MakeCleanReports({5, 5, 9});
  behind[2].auth_revision = behind[2].auth_digest = 1;
  EXPECT_EQ(RunChecks(&behind), (std::vector{Action::kSeal, Action::kSeal, Action::kWait}));
}

TEST(AdoptionDecision, ACopyFromBeforeTheLastCompactionIsNamedAsUncompared) {
  Reports reports = MakeCleanReports({5, 9, 9});
  reports[2].compact_revision = 6;
  EXPECT_EQ(RunChecks(&reports, {1, 0, 0}), (std::vector{Action::kSeal, Action::kSeal, Action::kWait}));
  EXPECT_EQ(ListUncomparedVoters(reports), std::vector<std::string>{"a ()"});
}

TEST(AdoptionDecision, NoMemberSealsUntilEveryVoterHasVerifiedTheImport) {
  Reports reports = MakeCleanReports({9, 9, 9});
  RunChecks(&reports);
  reports[1].verified_import = 0;
  EXPECT_EQ(Decide(0, reports, false).action, Action::kWait);
  reports[1].obstacle = "the disk is full";
  EXPECT_EQ(Decide(0, reports, false).reason, "the voter b () has given up: the disk is full");
  EXPECT_EQ(RunChecks(&reports), std::vector(kVoters, Action::kRefuse));
}

TEST(AdoptionDecision, AHigherTermOfAnyVoterRequiresANewImport) {
  Reports reports = MakeCleanReports({9, 9, 9});
  RunChecks(&reports);
  reports[0].term = 12;
  EXPECT_EQ(Decide(1, reports, false).action, Action::kWait);
  EXPECT_EQ(RunChecks(&reports), (std::vector{Action::kSeal, Action::kSeal, Action::kWait}));
  EXPECT_EQ(reports[2].import.term, 12U);
}

// In this model, reports never expire, so only the seals protect against stale ones. An import's ID is its member's plus one.
struct ModelCopy {
  uint8_t index = 1;  // 0 means that there is no report.
  bool has_imported = false, is_sealed = false;
  uint8_t verified_import = 0;
  auto operator<=>(const ModelCopy&) const = default;
};
struct ModelMember {
  ModelCopy own;
  bool runs_keyway = false, has_committed = false, has_joined = false;
  ModelCopy sent = {.index = 0};  // The last report that the others have received.
  auto operator<=>(const ModelMember&) const = default;
};
using Model = std::array<ModelMember, kVoters>;

uint8_t FindNewestIndex(const Model& model) {
  return std::max({model[0].own.index, model[1].own.index, model[2].own.index});
}

Model TakeModelStep(Model model, uint64_t id) {
  ModelMember& member = model[id];
  if (!member.runs_keyway || member.has_joined) return model;
  Reports reports;
  for (uint64_t other = 0; other < kVoters; ++other) {
    const ModelCopy& copy = other == id ? member.own : model[other].sent;
    if (copy.index == 0) continue;
    Report& report = reports[other] = MakeCleanReport(other, copy.index);
    report.revision = 1;
    report.fingerprints = {{.revision = 1}};
    if (copy.has_imported) report.import = {.id = other + 1, .term = 1};
    report.verified_import = copy.verified_import;
    report.is_sealed = copy.is_sealed;
  }
  const Action action = Decide(id, reports, std::ranges::any_of(model, &ModelMember::has_committed)).action;
  EXPECT_NE(action, Action::kRefuse);
  if (action == Action::kImport) member.own.has_imported = true;
  if (action == Action::kVerify)
    member.own.verified_import = static_cast<uint8_t>(ChooseSource(reports).import.id);
  if (action == Action::kCommit && member.own.is_sealed) member.has_committed = true;
  if (action == Action::kSeal || action == Action::kCommit) member.own.is_sealed = true;
  member.has_joined = member.has_committed || action == Action::kJoin;
  return model;
}

std::vector<Model> ListNextModels(const Model& model) {
  std::vector<Model> next;
  const auto runs_etcd = [&](uint64_t id) { return !model[id].runs_keyway && !model[id].own.is_sealed; };
  for (uint64_t id = 0; id < kVoters; ++id) {
    if (model[id].has_joined) continue;
    next.push_back(TakeModelStep(model, id));
    if (model[id].runs_keyway) next.emplace_back(model)[id].sent = model[id].own;
    ModelMember& restarted =
        next.emplace_back(model)[id];  // Keyway starts, or it is killed and etcd is put back.
    restarted.runs_keyway = !restarted.runs_keyway;
    restarted.own.has_imported = false;
    restarted.own.verified_import = 0;
    const bool has_quorum = runs_etcd((id + 1) % kVoters) || runs_etcd((id + 2) % kVoters);
    if (runs_etcd(id) && has_quorum && FindNewestIndex(model) == 1)
      next.emplace_back(model)[id].own.index = 2;
  }
  return next;
}

TEST(AdoptionDecision, EveryOrderOfStartsCrashesAndReturnsToEtcdKeepsTheNewestWrite) {
  std::map<Model, std::vector<Model>> predecessors = {{Model(), {}}};
  std::vector<Model> open = {Model()}, finished;
  while (!open.empty()) {
    const Model model = open.back();
    open.pop_back();
    ASSERT_LE(std::ranges::count_if(model, &ModelMember::has_committed), 1);
    for (const ModelMember& member : model) {
      if (!member.has_committed) continue;
      ASSERT_EQ(member.own.index, FindNewestIndex(model));
      ASSERT_TRUE(std::ranges::all_of(model, &ModelCopy::is_sealed, &ModelMember::own));
    }
    if (std::ranges::all_of(model, &ModelMember::has_joined)) finished.push_back(model);
    for (const Model& next : ListNextModels(model)) {
      if (!predecessors.contains(next)) open.push_back(next);
      predecessors[next].push_back(model);
    }
  }
  EXPECT_GT(predecessors.size(), 1000U);
  while (!finished.empty()) {
    const auto entry = predecessors.extract(finished.back());
    finished.pop_back();
    if (!entry.empty()) finished.insert(finished.end(), entry.mapped().begin(), entry.mapped().end());
  }
  EXPECT_EQ(predecessors.size(), 0U) << "the adoption cannot finish from these states";
}

}  // namespace
}  // namespace keyway::etcd_flags
