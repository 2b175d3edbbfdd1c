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
          .applied_index = index,
          .last_write_index = index,
          .commit_index_max = index,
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

// No database has entry 6. Each voter either lacks it, or has it and stopped cleanly, or has it and was killed.
TEST(AdoptionDecision, RefusesExactlyIfAMissingWriteMayHaveBeenCommitted) {
  for (int combination = 0; combination < 27; ++combination) {
    Reports reports = MakeCleanReports({5, 5, 5});
    int rest = combination, stored = 0, killed = 0;
    for (auto& [id, report] : reports) {
      if (rest % 3 >= 1) report.last_write_index = 6, ++stored;
      if (rest % 3 == 2) report.commit_index_max = 6, ++killed;
      rest /= 3;
    }
    for (uint64_t id = 0; id < kVoters; ++id)
      EXPECT_EQ(Decide(id, reports, false).action == Action::kRefuse, stored >= 2 && killed >= 1)
          << combination;
  }
}

TEST(AdoptionDecision, AnUncleanStopCountsUntilEtcdHasAppliedOrDroppedTheWrite) {
  const auto commit_index_after = [](Report report, uint64_t last_write_index) {
    report.last_write_index = last_write_index;
    KeepPossibleCommits({.member_id = 1, .commit_index_max = 6}, &report);
    return report.commit_index_max;
  };
  EXPECT_EQ(commit_index_after(MakeCleanReport(1, 5), 6), 6U);
  EXPECT_EQ(commit_index_after(MakeCleanReport(1, 5), 5), 5U);
  EXPECT_EQ(commit_index_after(MakeCleanReport(1, 8), 9), 8U);
  EXPECT_EQ(commit_index_after(MakeCleanReport(2, 5), 6), 5U);
}

// In this model, reports never expire, so only the seals protect against stale ones.
struct ModelCopy {
  uint8_t index = 1;  // 0 means that there is no report.
  bool has_imported = false, is_sealed = false;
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
    report.has_imported = copy.has_imported;
    report.is_sealed = copy.is_sealed;
  }
  const Action action = Decide(id, reports, std::ranges::any_of(model, &ModelMember::has_committed)).action;
  EXPECT_NE(action, Action::kRefuse);
  if (action == Action::kImport) member.own.has_imported = true;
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
