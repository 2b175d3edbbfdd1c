// SPDX-License-Identifier: Apache-2.0
//
// A destination is a tree. A branch is the chains that hold one sequence of revisions. Each history has one branch, unless
// a clone or a rollback has given it several. Readers and writers judge the tree with the functions in this file.
// docs/adr/0041-a-destination-is-a-tree.md has the reasons.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "absl/status/statusor.h"
#include "backup/continuous/catalog.h"
#include "backup/continuous/segment_reader.h"
#include "keyway/history.h"

namespace keyway::continuous {

struct Point {
  int64_t time_ms = 0;
  int64_t revision = 0;
};

struct Branch {
  uint64_t id = 0;  // The value for --history. A trunk without siblings has the ID of its history.
  uint64_t cluster = 0, history = 0;
  bool is_labeled = false;  // Otherwise `history` is not the ID that the cluster knows.
  uint64_t parent = 0;      // The parent history. It is 0 if the labels name none.
  Point first = {INT64_MAX, 0}, last;
  int64_t marked_ms = 0;  // The time of its latest BranchMark.
  HistoryRecord record;   // It is empty if it is unknown.

  // Adds the range of a chain.
  void Extend(Point from, Point to);
  // Returns whether no file shows that this branch had a writer after `other` began.
  [[nodiscard]] bool EndsBefore(const Branch& other) const;
};

using Tree = std::span<const Branch* const>;

// The trunk of a forked history has an ID of its own, so that the history's ID never selects a branch by accident.
constexpr uint64_t MakeTrunkId(uint64_t history) { return MixHistoryId({history}); }

// Returns whether the labels or the record of `own` show that both have a common ancestor.
bool AreRelated(Tree tree, const Branch& own, const Branch& other);

// Returns whether `own` or an ancestor began empty although the destination already had the data of the unrelated branch
// `earlier`. This needs the record of `own`.
bool BeganEmptyAfter(Tree tree, const Branch& own, const Branch& earlier);

// Returns the branches that `own` has not replaced. A restore takes a branch by itself only if there are none.
std::vector<const Branch*> ListRivals(Tree tree, const Branch& own);

// Returns whether the last step of `end` is not a past state of `chain.segments`. It compares the records of the step's
// last revisions, so the chain must have segments, and must not begin after that step.
absl::StatusOr<bool> Diverges(const SegmentSource& source, const SegmentName& end, const Chain& chain);

}  // namespace keyway::continuous
