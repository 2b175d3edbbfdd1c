// SPDX-License-Identifier: Apache-2.0
//
// The steps of a cutover from a source to a target, and what happens if one fails. Nothing here does I/O.
//
// Every step is idempotent, and the plan depends only on the marks, so a rerun continues wherever a run was killed.
// kOpenTarget is the point of no return: before it the source has every write, and from it on the target has.
// A rollback is a cutover in the opposite direction, which is planned from newly read marks.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "migrate/state.h"

namespace keyway::ctl::migrate {

enum class Step : uint8_t {
  kCompareAll,
  kUnfenceTarget,
  kCatchUp,
  kFenceSource,
  kVerifyRest,
  kMarkSource,
  kOpenTarget,
  kUnfenceSource,
  kUnmarkTarget,  // Together with kUnfenceTarget, it undoes an interrupted cutover in the other direction.
  kStopTakeover,
  kCancelTakeover,
  kRefenceSource,  // In a rollback, it restores the fence that the failed cutover has lifted.
};

struct CutoverFacts {
  Side target = Side::kNew;
  BySide<std::optional<Marks>> marks;
  bool is_level = false;  // Both clusters have the same revision.
  // The source is Keyway, which refuses clients' writes as a copy, and so needs no lasting fence.
  bool source_guards_itself = false;
  bool keeps_source = false;  // For --finish, which neither fences the source nor makes it a copy.
};

// Returns no steps if the target already serves. An unreachable cluster that is needed gives UNAVAILABLE.
absl::StatusOr<std::vector<Step>> PlanCutover(const CutoverFacts& facts);
// Returns the steps that reopen the source of a failed cutover, which is `opposite.target` and must be reachable. There
// are none unless the marks show that it is still the primary. With `refences`, the other cluster is fenced again.
std::vector<Step> PlanRollback(const CutoverFacts& opposite, bool refences);
std::string DescribeStep(Step step, const std::string& source, const std::string& target);

class CutoverActions {
 public:
  virtual ~CutoverActions() = default;

  virtual absl::Status Perform(Step step) = 0;
};

struct CutoverResult {
  absl::Status error;
  bool source_may_be_fenced = false;
  bool target_may_be_unfenced = false;
  bool needs_rollback = false;
};

// Stops at the first error.
CutoverResult RunCutoverSteps(const CutoverFacts& facts, const std::vector<Step>& steps,
                              CutoverActions* actions);

// Returns the revision that a copy must reach before it replaces an unreachable primary, so that it repeats none that
// a client has seen. `seen` is the last report of the primary, and `peak_rate` its most revisions per second, if known.
int64_t ChooseTakeoverRevision(int64_t copy_revision, const Note& seen, std::optional<int64_t> peak_rate,
                               int64_t now_s);

}  // namespace keyway::ctl::migrate
