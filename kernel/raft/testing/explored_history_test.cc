// SPDX-License-Identifier: Apache-2.0
//
// Correct code violates no invariant, so these tests show on invented states that each invariant can fail.
#include "kernel/raft/testing/explored_history.h"

#include <gtest/gtest.h>

#include <array>
#include <vector>

namespace keyway::raft {
namespace {

// Member 1 leads three voters in term 1. Members 1 and 2 have stored entry 2, and member 2 has applied it.
class ExploredHistoryTest : public testing::Test {
 protected:
  void SetUp() override {
    const MemberSet voters = MemberSet().set(1).set(2).set(3);
    const LogSummary complete = {.terms = {0, 1, 1}, .voters = voters};
    const LogSummary incomplete = {.terms = {0, 1}, .voters = voters};
    for (NodeId id = 1; id <= 3; ++id) {
      member(id) = {.id = id, .term = 1, .confirmed_term = 1, .commit_index = 1, .applied_index = 1};
      member(id).memory = member(id).disk = id == 3 ? incomplete : complete;
    }
    member(1).is_leader = true;
    member(1).shown_index = 2;
    member(2).commit_index = member(2).applied_index = 2;
    for (NodeId id = 1; id <= 3; ++id) ASSERT_EQ(Record(id), Violation::kNone);
    ASSERT_EQ(FindDanger(), Violation::kNone);
  }

  MemberSummary& member(NodeId id) { return members_.at(id - 1); }
  Violation Record(NodeId id, StepKind kind = StepKind::kReceive, const std::vector<ReadState>& reads = {}) {
    return history_.RecordStep(kind, member(id), reads, &coverage_);
  }
  Violation FindDanger() {
    return history_.FindDanger(std::array<const MemberSummary*, 3>{&member(1), &member(2), &member(3)});
  }

 private:
  std::array<MemberSummary, 3> members_;
  ExploredHistory history_;
  ExploredCoverage coverage_;
};

TEST_F(ExploredHistoryTest, FindsASecondLeaderOfATerm) {
  member(2).is_leader = true;
  EXPECT_EQ(Record(2), Violation::kTwoLeaders);
  ++member(1).start_count;
  EXPECT_EQ(Record(1), Violation::kTwoLeaders);
}

TEST_F(ExploredHistoryTest, FindsConflictingCommits) {
  member(3).memory.terms.push_back(2);
  EXPECT_EQ(Record(3), Violation::kNone);
  member(3).commit_index = 2;
  EXPECT_EQ(Record(3), Violation::kConflictingCommits);
}

TEST_F(ExploredHistoryTest, FindsAStaleRead) {
  EXPECT_EQ(Record(1, StepKind::kRead, {{.context = 1, .index = 2, .term = 1}}), Violation::kNone);
  EXPECT_EQ(Record(1, StepKind::kRead, {{.context = 2, .index = 1, .term = 1}}), Violation::kStaleRead);
}

TEST_F(ExploredHistoryTest, FindsASelfFence) {
  member(3).is_fenced = true;
  EXPECT_EQ(Record(3), Violation::kSelfFence);
}

TEST_F(ExploredHistoryTest, FindsThatACrashWouldLetAnIncompleteLogWin) {
  member(2).disk.terms.pop_back();
  EXPECT_EQ(FindDanger(), Violation::kIncompleteLogCanWin);
  member(2).disk.promise = {1, 2};
  EXPECT_EQ(FindDanger(), Violation::kNone);
}

TEST_F(ExploredHistoryTest, FindsAShownIndexBehindAnAppliedEntry) {
  member(1).shown_index = 1;
  EXPECT_EQ(FindDanger(), Violation::kShownIndexBehind);
}

TEST_F(ExploredHistoryTest, FindsThatADeposedLeaderCouldBeConfirmed) {
  member(1).confirmers.set(3);
  member(2).is_leader = true;
  member(2).term = member(2).confirmed_term = 2;
  ASSERT_EQ(Record(2), Violation::kNone);
  EXPECT_EQ(FindDanger(), Violation::kOldLeaderConfirmed);
  member(3).term = member(3).confirmed_term = 2;
  EXPECT_EQ(FindDanger(), Violation::kNone);
  member(1).confirmers_in_other_term.set(3);
  EXPECT_EQ(FindDanger(), Violation::kOldLeaderConfirmed);
}

}  // namespace
}  // namespace keyway::raft
