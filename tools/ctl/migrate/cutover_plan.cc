// SPDX-License-Identifier: Apache-2.0
#include "migrate/cutover_plan.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "kernel/base/check.h"

namespace keyway::ctl::migrate {
namespace {

std::vector<Step> PlanSwitch(const CutoverFacts& facts) {
  if (facts.keeps_source) return {Step::kCompareAll, Step::kCatchUp, Step::kVerifyRest, Step::kOpenTarget};
  std::vector<Step> steps = {Step::kCompareAll};
  if (!facts.marks[facts.target]->is_fenced) {
    steps.insert(steps.end(), {Step::kCatchUp, Step::kFenceSource});
  } else if (facts.is_level) {
    // Clients may never have left the target, and must not be able to write to both.
    steps.insert(steps.end(), {Step::kFenceSource, Step::kUnfenceTarget, Step::kCatchUp});
  } else {
    steps.insert(steps.end(), {Step::kUnfenceTarget, Step::kCatchUp, Step::kFenceSource});
  }
  steps.insert(steps.end(), {Step::kVerifyRest, Step::kMarkSource, Step::kOpenTarget});
  if (facts.source_guards_itself) steps.push_back(Step::kUnfenceSource);
  return steps;
}

}  // namespace

absl::StatusOr<std::vector<Step>> PlanCutover(const CutoverFacts& facts) {
  const Situation situation = InterpretMarks(facts.marks);
  const std::optional<Marks>& target = facts.marks[facts.target];
  const std::optional<Marks>& source = facts.marks[OtherSide(facts.target)];
  const bool target_is_primary = situation.primary == facts.target;
  if (target && target_is_primary && situation.phase == Phase::kSwitching) {
    return target->is_copy ? std::vector{Step::kUnmarkTarget, Step::kUnfenceTarget}
                           : std::vector{Step::kUnfenceTarget};
  }
  if (target && target_is_primary &&
      (situation.phase == Phase::kTakenOver || situation.phase == Phase::kEnded)) {
    return std::vector<Step>();
  }
  if (!target || !source) return absl::UnavailableError("");
  if (situation.phase == Phase::kTakingOver && !target_is_primary && !facts.keeps_source)
    return std::vector{Step::kStopTakeover, Step::kUnmarkTarget, Step::kCancelTakeover, Step::kUnfenceTarget};
  switch (situation.phase) {
    case Phase::kCopyFenced:
      if (target_is_primary && facts.source_guards_itself) return std::vector{Step::kUnfenceSource};
      [[fallthrough]];
    case Phase::kUnstarted:
    case Phase::kFollowing:
    case Phase::kSwitching:
      return target_is_primary ? std::vector<Step>() : PlanSwitch(facts);
    case Phase::kFinished:
      if (facts.keeps_source) return PlanSwitch(facts);
      [[fallthrough]];
    default:
      return absl::FailedPreconditionError("cannot switch. " + ExplainSituation(situation));
  }
}

std::vector<Step> PlanRollback(const CutoverFacts& opposite, bool refences) {
  KW_CHECK(opposite.marks[opposite.target].has_value());
  const Situation situation = InterpretMarks(opposite.marks);
  if (situation.primary != opposite.target || !situation.has_copy()) return {};
  std::vector<Step> steps;
  if (situation.phase == Phase::kSwitching) steps = *PlanCutover(opposite);
  // Two fenced copies would not show which of them is the primary, and two open clusters could both get writes.
  const std::optional<Marks>& copy = opposite.marks[situation.copy()];
  if (refences && copy && !copy->is_fenced)
    steps.insert(std::ranges::find(steps, Step::kUnfenceTarget), Step::kRefenceSource);
  return steps;
}

std::string DescribeStep(Step step, const std::string& source, const std::string& target) {
  switch (step) {
    case Step::kCompareAll:
      return "Compare every key of both clusters";
    case Step::kUnfenceTarget:
      return absl::StrCat("Lift the fence of ", target);
    case Step::kCatchUp:
      return absl::StrCat("Catch up, copy the users and roles, and renew all leases on ", target);
    case Step::kFenceSource:
      return absl::StrCat("Fence ", source, " with a CORRUPT alarm, which stops all writes");
    case Step::kVerifyRest:
      return "Copy and compare the last changes, the leases and the users";
    case Step::kMarkSource:
      return absl::StrCat("Mark ", source, " as the copy");
    case Step::kOpenTarget:
      return absl::StrCat("Open ", target, " for writes");
    case Step::kUnfenceSource:
      return absl::StrCat("Replace the fence of ", source, " with read-only access");
    case Step::kStopTakeover:
      return absl::StrCat("Fence ", source, ", which needs a new copy if its revision was advanced");
    case Step::kCancelTakeover:
      return absl::StrCat("Make ", target, " the primary again");
    case Step::kRefenceSource:
      return absl::StrCat("Fence ", source, " again");
    case Step::kUnmarkTarget:
      break;
  }
  return absl::StrCat("Cancel the interrupted cutover to ", source);
}

CutoverResult RunCutoverSteps(const CutoverFacts& facts, const std::vector<Step>& steps,
                              CutoverActions* actions) {
  const std::optional<Marks>& source = facts.marks[OtherSide(facts.target)];
  bool is_before_switch = std::ranges::count(steps, Step::kOpenTarget) != 0;
  CutoverResult result = {.source_may_be_fenced = source && source->is_fenced};
  for (const Step step : steps) {
    if (step == Step::kFenceSource) result.source_may_be_fenced = true;
    if (step == Step::kUnfenceTarget) result.target_may_be_unfenced = true;
    // At most one cluster is open: the target loses its mark only while the source is closed.
    if (step == Step::kOpenTarget) KW_CHECK(result.source_may_be_fenced || facts.keeps_source);
    if (step == Step::kUnmarkTarget) KW_CHECK(source && source->is_copy);
    // A request to open the target may take effect although it has failed, so the source must stay fenced.
    if (step == Step::kOpenTarget) is_before_switch = false;
    result.error = actions->Perform(step);
    if (result.error.ok()) continue;
    result.needs_rollback =
        is_before_switch && (result.source_may_be_fenced || result.target_may_be_unfenced);
    break;
  }
  return result;
}

int64_t ChooseTakeoverRevision(int64_t copy_revision, const Note& seen, std::optional<int64_t> peak_rate,
                               int64_t now_s) {
  constexpr int64_t kMarginMin = 10'000;
  constexpr int64_t kRateMin = 100;
  constexpr int64_t kUnknownRate = 1000;
  const int64_t rate = peak_rate ? std::max(2 * *peak_rate, kRateMin) : kUnknownRate;
  return std::max(copy_revision, seen.value) + kMarginMin + rate * std::max<int64_t>(now_s - seen.extra, 0);
}

}  // namespace keyway::ctl::migrate
