// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/judge.h"

#include <gtest/gtest.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <utility>

#include "kernel/raft/types.h"

namespace keyway::core {
namespace {

constexpr uint64_t kJudgedMember = 1;
constexpr Fork::LogEnd kJudgedLogEnd = {3, 10};

HistoryRecord MakeRootHistory() { return {{.id = 100, .derived_id = 99, .kind = ForkKind::kBootstrap}}; }

// Returns the history that a procedure makes of `parent`. kBootstrap makes a twin, and kUnknown changes nothing.
HistoryRecord ForkHistory(HistoryRecord parent, ForkKind kind, uint16_t salt) {
  if (kind == ForkKind::kUnknown) return parent;
  if (kind == ForkKind::kBootstrap) return {{.id = salt, .derived_id = 99, .kind = kind}};
  Fork fork{.id = MixHistoryId({parent.back().id, salt}), .kind = kind, .ends = {kJudgedLogEnd}};
  if (kind != ForkKind::kRestore) fork.epoch = parent.back().epoch;
  if (kind == ForkKind::kFailover) fork.epoch = raft::NextEpoch(fork.epoch, salt);
  return ExtendHistory(std::move(parent), fork);
}

// Returns a voter that is as ready to give up its data as a member can be.
OwnStanding MakeStrandedVoter(HistoryRecord history) {
  const uint64_t term = raft::FirstTermOf(history.back().epoch) + kJudgedLogEnd.term;
  return {.history = std::move(history),
          .has_state = true,
          .member_id = kJudgedMember,
          .term = term,
          .committed = {term, kJudgedLogEnd.index},
          .last = {term, kJudgedLogEnd.index},
          .is_voter = true,
          .may_leave = true,
          .is_stranded = true};
}

PeerStanding MakeForkedPeer(HistoryRecord parent, ForkKind kind) {
  return {.history = ForkHistory(std::move(parent), kind, 2), .has_removed_us = kind == ForkKind::kRecovery};
}

TEST(Judge, DecidesEveryPairOfKinds) {
  using enum Verdict;
  // Each side has applied one procedure to the same history. Rows are this member's, and columns are the peer's.
  constexpr std::array<std::array<Verdict, 6>, 6> kTable = {{
      // none, twin, restore, recovery, forced, failover
      {kFollow, kAlarm, kAlarm, kJoin, kJoin, kFence},    // none
      {kAlarm, kAlarm, kAlarm, kAlarm, kAlarm, kAlarm},   // twin
      {kAlarm, kAlarm, kAlarm, kAlarm, kAlarm, kAlarm},   // restore
      {kAlarm, kAlarm, kAlarm, kAlarm, kAlarm, kAlarm},   // recovery
      {kAlarm, kAlarm, kAlarm, kAlarm, kAlarm, kAlarm},   // forced
      {kIgnore, kAlarm, kAlarm, kAlarm, kAlarm, kFence},  // failover, to the site with the lower epoch
  }};
  for (size_t row = 0; row < kTable.size(); ++row) {
    for (size_t column = 0; column < kTable.size(); ++column) {
      SCOPED_TRACE(testing::Message() << "row " << row << ", column " << column);
      OwnStanding own = MakeStrandedVoter(ForkHistory(MakeRootHistory(), static_cast<ForkKind>(row), 1));
      const PeerStanding peer = MakeForkedPeer(MakeRootHistory(), static_cast<ForkKind>(column));
      const Verdict verdict = kTable.at(row).at(column);
      EXPECT_EQ(JudgeContact(own, peer), verdict);
      // At most one of the two gives way.
      const Verdict reverse = JudgeContact(MakeStrandedVoter(peer.history), {.history = own.history});
      EXPECT_TRUE((verdict != kFence && verdict != kJoin) || (reverse != kFence && reverse != kJoin));
      own.is_stranded = false;
      EXPECT_EQ(JudgeContact(own, peer), verdict == kJoin ? kAlarm : verdict);
    }
  }
}

TEST(Judge, DecidesEveryPairOfKindsInARow) {
  using enum Verdict;
  // This member has slept through two procedures. Rows are the first, and columns are the second.
  constexpr std::array kKinds = {ForkKind::kRestore, ForkKind::kRecovery, ForkKind::kForced,
                                 ForkKind::kFailover};
  constexpr std::array<std::array<Verdict, 4>, 4> kTable = {{
      {kAlarm, kAlarm, kAlarm, kAlarm},  // restore
      {kAlarm, kJoin, kJoin, kJoin},     // recovery
      {kAlarm, kJoin, kJoin, kJoin},     // forced
      {kAlarm, kFence, kFence, kFence},  // failover
  }};
  for (size_t row = 0; row < kKinds.size(); ++row) {
    for (size_t column = 0; column < kKinds.size(); ++column) {
      PeerStanding peer = MakeForkedPeer(MakeRootHistory(), kKinds.at(row));
      peer.history = ForkHistory(peer.history, kKinds.at(column), 3);
      EXPECT_EQ(JudgeContact(MakeStrandedVoter(MakeRootHistory()), peer), kTable.at(row).at(column))
          << "row " << row << ", column " << column;
    }
  }
}

TEST(Judge, SkipsOnlineRestoresOnBothSides) {
  const auto restore = [](HistoryRecord history, size_t count) {
    for (; count != 0; --count) history = ForkHistory(std::move(history), ForkKind::kOnlineRestore, 1);
    return history;
  };
  for (const size_t count : {size_t{1}, 2 * kForksKept}) {
    const HistoryRecord restored = restore(MakeRootHistory(), count);
    EXPECT_EQ(JudgeContact(MakeStrandedVoter(MakeRootHistory()), {.history = restored}), Verdict::kFollow);
    EXPECT_EQ(JudgeContact(MakeStrandedVoter(restored), {.history = MakeRootHistory()}), Verdict::kFollow);
    EXPECT_EQ(
        JudgeContact(MakeStrandedVoter(restored), MakeForkedPeer(MakeRootHistory(), ForkKind::kFailover)),
        Verdict::kFence);
  }
}

TEST(Judge, FencesAnOldVoterWhateverTheMemberListsSay) {
  using enum Verdict;
  PeerStanding peer = MakeForkedPeer(MakeRootHistory(), ForkKind::kFailover);
  peer.has_removed_us = peer.is_removed = true;
  EXPECT_EQ(JudgeContact(MakeStrandedVoter(MakeRootHistory()), peer), kFence);
  peer.is_pending = true;
  EXPECT_EQ(JudgeContact(MakeStrandedVoter(MakeRootHistory()), peer), kIgnore);
}

TEST(Judge, FencesAStandbyOnlyIfItsLogIsAhead) {
  using enum Verdict;
  const PeerStanding peer = MakeForkedPeer(MakeRootHistory(), ForkKind::kFailover);
  OwnStanding own = MakeStrandedVoter(MakeRootHistory());
  own.is_voter = false;
  EXPECT_EQ(JudgeContact(own, peer), kFollow);
  own.last = {3, 11};
  EXPECT_EQ(JudgeContact(own, peer), kFence);
  own.committed = {2, 5};
  own.last = {2, 11};  // The leader of term 3 has replaced these entries.
  EXPECT_EQ(JudgeContact(own, peer), kFollow);
}

TEST(Judge, KeepsAMemberThatHasMoreThanTheForcedOne) {
  using enum Verdict;
  OwnStanding own = MakeStrandedVoter(MakeRootHistory());
  ++own.last.index;
  EXPECT_EQ(JudgeContact(own, MakeForkedPeer(MakeRootHistory(), ForkKind::kForced)), kAlarm);
}

TEST(Judge, ObeysARemovalOnlyFromItsOwnEpoch) {
  using enum Verdict;
  const PeerStanding peer{.history = MakeRootHistory(), .has_removed_us = true};
  OwnStanding own = MakeStrandedVoter(MakeRootHistory());
  EXPECT_EQ(JudgeContact(own, peer), kJoin);
  own.term = raft::FirstTermOf(raft::NextEpoch(0, 1));
  EXPECT_EQ(JudgeContact(own, peer), kAlarm);
  EXPECT_EQ(JudgeContact(MakeStrandedVoter(ForkHistory(MakeRootHistory(), ForkKind::kFailover, 1)), peer),
            kIgnore);
}

TEST(Judge, TellsAProvisionalTwinByItsIncarnation) {
  using enum Verdict;
  const OwnStanding own = MakeStrandedVoter({{.id = 99, .derived_id = 99}});
  PeerStanding peer{.history = MakeRootHistory()};
  EXPECT_EQ(JudgeContact(own, peer), kFollow);
  peer = MakeForkedPeer(MakeRootHistory(), ForkKind::kFailover);
  peer.has_other_incarnation = true;
  EXPECT_EQ(JudgeContact(own, peer), kAlarm);
}

TEST(Judge, AFailoverKeepsExactlyThePrefixesOfTheCandidatesLog) {
  // The candidate knew entry 10 to be committed, and had entries 11 and 12 of term 3 and entries 13 to 15 of term 5.
  const Fork failover{.ends = {{3, 10}, {3, 12}, {5, 15}}};
  EXPECT_TRUE(KeepsLog(failover, {2, 7}));
  EXPECT_TRUE(KeepsLog(failover, {3, 12}));
  EXPECT_TRUE(KeepsLog(failover, {5, 15}));
  EXPECT_FALSE(KeepsLog(failover, {3, 13}));
  EXPECT_FALSE(KeepsLog(failover, {4, 13}));
  EXPECT_FALSE(KeepsLog(failover, {5, 16}));
  EXPECT_FALSE(KeepsLog(failover, {6, 14}));
}

}  // namespace
}  // namespace keyway::core
