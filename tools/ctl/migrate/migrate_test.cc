// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <algorithm>

#include "keyway/migration.h"
#include "migrate/check.h"
#include "migrate/cutover_plan.h"
#include "migrate/history.h"
#include "migrate/metrics.h"
#include "migrate/pacer.h"

namespace keyway::ctl::migrate {
namespace {

using AllMarks = BySide<std::optional<Marks>>;

constexpr Marks kPlain = {};
constexpr Marks kCopy = {.is_copy = true};
constexpr Marks kFenced = {.is_fenced = true};
constexpr Marks kFencedCopy = {.is_copy = true, .is_fenced = true};

// Two clusters that have only marks. The step with the number `failing` reports an error, with or without its effect.
class ModelClusters final : public CutoverActions {
 public:
  explicit ModelClusters(const CutoverFacts& facts)
      : marks(facts.marks), target_(&*marks[facts.target]), source_(&*marks[OtherSide(facts.target)]) {}

  absl::Status Perform(Step step) override {
    const bool fails = performed_++ == failing;
    if (!fails || takes_effect) Apply(step);
    states.push_back(marks);
    return fails ? absl::UnavailableError("lost") : absl::OkStatus();
  }

  AllMarks marks;
  std::vector<AllMarks> states;  // Every state in which a kill could leave the clusters.
  size_t failing = SIZE_MAX;
  bool takes_effect = false;

 private:
  void Apply(Step step) {
    if (step == Step::kUnfenceTarget) target_->is_fenced = false;
    if (step == Step::kFenceSource || step == Step::kStopTakeover || step == Step::kRefenceSource)
      source_->is_fenced = true;
    if (step == Step::kCancelTakeover) source_->has_taken_over = false;
    if (step == Step::kMarkSource) source_->is_copy = true;
    if (step == Step::kOpenTarget || step == Step::kUnmarkTarget) target_->is_copy = false;
    if (step == Step::kUnfenceSource) source_->is_fenced = false;
  }

  Marks* const target_;
  Marks* const source_;
  size_t performed_ = 0;
};

bool Serves(const AllMarks& marks, Side side) { return *marks[side] == kPlain; }

CutoverFacts MakeFacts(const AllMarks& marks, Side target, bool is_level) {
  return {
      .target = target, .marks = marks, .is_level = is_level, .source_guards_itself = target == Side::kOld};
}

void AddStates(const ModelClusters& model, std::vector<AllMarks>* states) {
  for (const AllMarks& state : model.states) {
    if (std::ranges::count(*states, state) == 0) states->push_back(state);
  }
}

// Returns the marks that the rollback leaves.
AllMarks RollBackModel(const AllMarks& marks, Side source, bool refences, std::vector<AllMarks>* states) {
  const CutoverFacts opposite = {.target = source, .marks = marks};
  ModelClusters model(opposite);
  EXPECT_TRUE(RunCutoverSteps(opposite, PlanRollback(opposite, refences), &model).error.ok());
  AddStates(model, states);
  return model.marks;
}

// Runs one cutover without a failure and with each possible one, checks the outcomes, and collects the states.
void ExploreCutover(const CutoverFacts& facts, std::vector<AllMarks>* states) {
  const absl::StatusOr<std::vector<Step>> steps = PlanCutover(facts);
  ASSERT_TRUE(steps.ok()) << steps.status();
  const Side source = OtherSide(facts.target);
  const auto opening = static_cast<size_t>(std::ranges::find(*steps, Step::kOpenTarget) - steps->begin());
  for (size_t failing = 0; failing <= steps->size(); ++failing) {
    for (const bool takes_effect : {false, true}) {
      ModelClusters model(facts);
      model.failing = failing;
      model.takes_effect = takes_effect;
      const CutoverResult result = RunCutoverSteps(facts, *steps, &model);
      AddStates(model, states);
      EXPECT_EQ(result.error.ok(), failing == steps->size());
      const bool has_failed_early = opening < steps->size() && failing < opening;
      EXPECT_TRUE(has_failed_early || !result.needs_rollback);
      const AllMarks marks = result.needs_rollback
                                 ? RollBackModel(model.marks, source, result.target_may_be_unfenced, states)
                                 : model.marks;
      if (has_failed_early) {
        EXPECT_TRUE(IsServing(marks, source));
        EXPECT_EQ(marks[facts.target], facts.marks[facts.target]);
      } else if (result.error.ok()) {
        EXPECT_TRUE(IsServing(marks, facts.target));
      }
    }
  }
}

TEST(MigrationCutover, EitherDirectionFinishesFromEveryStateThatAKillOrAFailureLeaves) {
  const Marks taking_over = {.is_copy = true, .has_taken_over = true};
  std::vector<AllMarks> states = {{kPlain, kCopy}};
  for (const Marks& returned : {kPlain, kFenced, kCopy, kFencedCopy}) {
    states.push_back({taking_over, returned});
    states.push_back({returned, taking_over});
  }
  for (size_t i = 0; i < states.size(); ++i) {
    const AllMarks state = states[i];
    EXPECT_FALSE(Serves(state, Side::kOld) && Serves(state, Side::kNew));
    EXPECT_NE(InterpretMarks(state).phase, Phase::kConflict);
    for (const Side target : kSides) {
      if (state[target]->has_taken_over) continue;  // RunTakeover() finishes this direction.
      for (const bool is_level : {false, true}) ExploreCutover(MakeFacts(state, target, is_level), &states);
    }
  }
  EXPECT_GE(states.size(), 8U);
  // A stalled command may roll back in any state that the other commands have left.
  for (const AllMarks& state : states) {
    for (const Side source : kSides) {
      std::vector<AllMarks> passed;
      const bool is_reopened = InterpretMarks(state) == Situation{Phase::kSwitching, source};
      const AllMarks marks = RollBackModel(state, source, /*refences=*/false, &passed);
      EXPECT_TRUE(is_reopened ? IsServing(marks, source) : marks == state);
      for (const AllMarks& each : passed) EXPECT_FALSE(Serves(each, Side::kOld) && Serves(each, Side::kNew));
    }
  }
}

TEST(MigrationCutover, ARollbackWithoutTheTargetReopensOnlyASourceThatIsNoCopy) {
  EXPECT_EQ(PlanRollback({.target = Side::kOld, .marks = {kFenced, std::nullopt}}, /*refences=*/true),
            std::vector{Step::kUnfenceTarget});
  EXPECT_TRUE(
      PlanRollback({.target = Side::kOld, .marks = {kFencedCopy, std::nullopt}}, /*refences=*/true).empty());
}

TEST(MigrationCutoverDeathTest, NoPlanMayOpenTheTargetBesideAnOpenSource) {
  const CutoverFacts facts = MakeFacts({kPlain, kCopy}, Side::kNew, true);
  ModelClusters model(facts);
  EXPECT_DEATH(RunCutoverSteps(facts, {Step::kOpenTarget}, &model), "CHECK failed");
}

TEST(MigrationCutover, ALevelFencedTargetOpensOnlyAfterTheSourceIsFenced) {
  const std::vector<Step> steps = *PlanCutover(MakeFacts({kFencedCopy, kPlain}, Side::kOld, true));
  EXPECT_LT(std::ranges::find(steps, Step::kFenceSource), std::ranges::find(steps, Step::kUnfenceTarget));
}

TEST(MigrationCutover, AFencedSourceReopensWithoutTheOtherClusterOnlyIfThatCannotHaveServed) {
  EXPECT_EQ(*PlanCutover(MakeFacts({kFenced, std::nullopt}, Side::kOld, false)),
            std::vector{Step::kUnfenceTarget});
  EXPECT_TRUE(
      absl::IsUnavailable(PlanCutover(MakeFacts({kFencedCopy, std::nullopt}, Side::kOld, false)).status()));
}

TEST(MigrationCutover, NeverSwitchesToAClusterThatWasRetiredOrReplaced) {
  const Marks retired = {.is_copy = true, .is_fenced = true, .is_retired = true};
  const Marks took_over = {.has_taken_over = true};
  const Marks released = {.was_released = true};
  EXPECT_FALSE(PlanCutover(MakeFacts({retired, kPlain}, Side::kOld, true)).ok());
  EXPECT_FALSE(PlanCutover(MakeFacts({took_over, kPlain}, Side::kNew, true)).ok());
  EXPECT_FALSE(PlanCutover(MakeFacts({kPlain, released}, Side::kOld, true)).ok());
  EXPECT_FALSE(PlanCutover(MakeFacts({kCopy, kCopy}, Side::kOld, true)).ok());
}

TEST(MigrationState, ACopyAloneShowsWhichClusterServes) {
  EXPECT_EQ(InterpretMarks({kCopy, std::nullopt}), (Situation{Phase::kFollowing, Side::kNew}));
  EXPECT_EQ(InterpretMarks({std::nullopt, kCopy}), (Situation{Phase::kFollowing, Side::kOld}));
  EXPECT_EQ(InterpretMarks({kPlain, std::nullopt}).phase, Phase::kUnknown);
  EXPECT_EQ(InterpretMarks({kFenced, kPlain}).phase, Phase::kConflict);
}

// Clusters hold these names and numbers, and a later keywayctl must be able to resume their migration.
TEST(MigrationState, Format1NeverChanges) {
  EXPECT_EQ(migration::kCopyRole, "keyway-migration-copy");
  EXPECT_EQ(kTakeoverRole, "keyway-migration-takeover");
  EXPECT_EQ(kRetiredRole, "keyway-migration-retired");
  EXPECT_EQ(migration::kFenceMemberId, 0x6d696772617465U);
  EXPECT_EQ(kNoteTtlBaseS, 1'000'000'000);
  EXPECT_EQ(MakeNoteId(NoteKind::kWriterLock, 9), 0x6b77801000000009);
  EXPECT_EQ(MakeNoteId(NoteKind::kCutoverLock, 9), 0x6b77802000000009);
  EXPECT_EQ(MakeNoteId(NoteKind::kReleased, 9), 0x6b77803000000009);
  EXPECT_EQ(MakeNoteId(NoteKind::kVerified, 9, true), 0x6b77804800000009);
  EXPECT_EQ(MakeNoteId(NoteKind::kPrimarySeen, 9), 0x6b77805000000009);
  EXPECT_EQ(MakeNoteId(NoteKind::kPeakRate, 9), 0x6b77806000000009);
  EXPECT_EQ(MakeNoteId(NoteKind::kDiverged, 9), 0x6b77807000000009);
  EXPECT_EQ(MakeNoteId(NoteKind::kTakeover, 9), 0x6b77808000000009);
  EXPECT_EQ(MakeNoteId(NoteKind::kWayBackExpected, 0), migration::kWayBackExpectedLease);
  EXPECT_EQ(MakeNoteId(NoteKind::kWayBackCurrent, 0), migration::kWayBackCurrentLease);
  EXPECT_EQ(MakeNoteId(NoteKind::kTrial, 9), 0x6b7780b000000009);
  EXPECT_EQ(MakeNoteId(NoteKind::kFencedUsers, 9), 0x6b7780d000000009);
  EXPECT_EQ(kMemberRolePrefix, "keyway-migration-member-");
}

TEST(MigrationState, ANoteKeepsARevisionOfAnySize) {
  for (const int64_t revision : {int64_t{1}, kNoteValueMask, kNoteValueMask + 1, int64_t{1} << 61}) {
    const int64_t id = MakeNoteId(NoteKind::kVerified, revision, true);
    EXPECT_TRUE(migration::IsOwnLease(id));
    EXPECT_TRUE(IsNoteOfKind(id, NoteKind::kVerified));
    EXPECT_FALSE(IsNoteOfKind(id, NoteKind::kPrimarySeen));
    EXPECT_EQ(ExpandRevision(id & kNoteValueMask, revision + 1'000'000'000), revision);
    EXPECT_EQ(ExpandRevision(id & kNoteValueMask, std::max<int64_t>(revision - 5000, 1)), revision);
  }
}

TEST(MigrationTakeover, TheBumpCoversTheKnownLagAndTheTimeWithoutContact) {
  EXPECT_EQ(ChooseTakeoverRevision(100, {150, 1000}, 400, 1000), 10'150);
  EXPECT_EQ(ChooseTakeoverRevision(100, {150, 1000}, 400, 1060), 10'150 + 60 * 800);
  EXPECT_EQ(ChooseTakeoverRevision(200, {150, 1000}, std::nullopt, 1010), 10'200 + 10 * 1000);
  EXPECT_EQ(ChooseTakeoverRevision(100, {150, 1000}, 0, 900), 10'150);
}

TEST(MigrationHistory, AReplicatedWriteThatAForeignOneShiftedIsNotForeign) {
  const std::vector<Write> primary = {{5, false, "order", 4, 1}, {6, true, "lock", 0, 0}};
  const std::vector<Write> copy = {
      {5, false, "order", 8, 2}, {6, false, "order", 4, 1}, {7, true, "lock", 0, 0}, {8, true, "lock", 0, 0}};
  EXPECT_EQ(FormatWrites(SubtractWrites(copy, primary), 10),
            "\n  revision 5: put order (8 bytes)\n  revision 8: del lock");
}

TEST(MigrationMetrics, TheLagIsTheAgeOfTheOldestMissingRevision) {
  const Clock::time_point start = Clock::now();
  LagMeter meter;
  for (int second = 0; second <= 10; ++second)
    meter.AddSample(100 + 50 * second, start + std::chrono::seconds(second));
  const Clock::time_point now = start + std::chrono::seconds(10);
  EXPECT_EQ(meter.MeasureLagSeconds(210, now), 7);
  EXPECT_EQ(meter.MeasureLagSeconds(600, now), 0);
  EXPECT_EQ(meter.peak_rate(), 50);
}

std::string ListProblems(const CheckFacts& facts) {
  std::string text;
  for (const CheckFinding& finding : AssessMigration(facts)) {
    if (finding.level == CheckFinding::Level::kProblem) text += finding.text;
  }
  return text;
}

TEST(MigrationCheck, NamesTheLimitThatTheDataExceeds) {
  CheckFacts facts = {.source = {.version = "3.5.21", .size_bytes = 1000},
                      .target = {.is_keyway = true, .quota_bytes = 2000},
                      .target_request_bytes_max = 100};
  EXPECT_EQ(ListProblems(facts), "");
  facts.source.size_bytes = 2000;
  EXPECT_NE(ListProblems(facts).find("quota_bytes"), std::string::npos);
  facts.largest_record_bytes = 101;
  EXPECT_NE(ListProblems(facts).find("request_bytes_max"), std::string::npos);
  facts.target_free_bytes = 3999;
  EXPECT_NE(ListProblems(facts).find("its disk has"), std::string::npos);
  facts.source_alarms = {"NOSPACE of member 1"};
  EXPECT_NE(ListProblems(facts).find("NOSPACE of member 1"), std::string::npos);
  facts.user_count = 1;
  facts.has_authentication = facts.target_lacks_password_plugin = true;
  EXPECT_NE(ListProblems(facts).find("auth-password"), std::string::npos);
}

TEST(MigrationCheck, OnlyEtcdBeforeVersion35LosesPasswordHashes) {
  EXPECT_FALSE((ServerInfo{.version = "3.4.16"}.AcceptsPasswordHashes()));
  EXPECT_TRUE((ServerInfo{.version = "3.10.0"}.AcceptsPasswordHashes()));
  EXPECT_TRUE((ServerInfo{.is_keyway = true, .version = "3.4.0"}.AcceptsPasswordHashes()));
}

// Returns the share of ten seconds in which a cluster with these speeds gets paced batches.
double MeasurePacedShare(size_t applied_of_burst, size_t applied_of_paced) {
  constexpr int kBatches = 1000;
  constexpr std::chrono::milliseconds kBatchTime{10};
  Pacer pacer;
  Pacer::TimePoint now;
  int paced = 0;
  for (int i = 0; i < kBatches; ++i, now += kBatchTime) {
    const bool is_paced = pacer.ShouldPace(now);
    pacer.RecordBatch(is_paced, 16, is_paced ? applied_of_paced : applied_of_burst, now, now + kBatchTime);
    paced += is_paced ? 1 : 0;
  }
  return static_cast<double>(paced) / kBatches;
}

TEST(Pacer, NeverPacesAClusterThatKeepsTheOrder) { EXPECT_EQ(MeasurePacedShare(16, 16), 0); }

TEST(Pacer, UsesTheFasterWayAndKeepsMeasuringTheOther) {
  EXPECT_NEAR(MeasurePacedShare(4, 12), 0.99, 0.005);
  EXPECT_NEAR(MeasurePacedShare(12, 4), 0.01, 0.005);
}

}  // namespace
}  // namespace keyway::ctl::migrate
