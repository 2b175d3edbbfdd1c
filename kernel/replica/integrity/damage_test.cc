// SPDX-License-Identifier: Apache-2.0
//
// Damage and DigestMarks: what becomes of a member whose state is not that of the others, or not what was
// written.
#include "kernel/replica/integrity/damage.h"

#include <gtest/gtest.h>

#include "kernel/replica/integrity/digest_marks.h"
#include "kernel/replica/testing/replica_test_util.h"

namespace keyway::core {
namespace {

class DamageTest : public testing::Test {
 protected:
  void Begin(std::vector<raft::NodeId> voters) {
    member_.MakeRaft(std::move(voters));
    member_.Put("a");
    Write();
    member_.self.ticks = 1;
  }
  // All changes, as the checkpointer writes them.
  void Write() {
    const Applied applied{
        .index = 1, .revision = member_.state.mvcc->revision(), .digest = member_.state.digest()};
    member_.state.changes.Put(kTableMeta, kMetaApplied, SharedBytes::Copy(EncodeApplied(applied)));
    member_.engine.Write(std::exchange(member_.state.changes, {}), [] {});
    member_.Run();
  }
  void SayHello(uint64_t from, bool is_damaged, bool is_partial = false) {
    if (!peers_.IsConnected(from)) peers_.OnConnection(from, /*is_up=*/true);
    std::string body;
    EncodeHello({.your_incarnation = 11,
                 .your_start = member_.self.start,
                 .is_damaged = is_damaged,
                 .is_partial = is_partial},
                &body);
    Reader reader(body);
    peers_.OnHello(
        {.kind = FrameKind::kHello, .from = from, .to = 1, .incarnation = 10 + from, .start = from}, &reader);
  }
  void TickFor(int ticks) {
    for (int i = 0; i < ticks && !member_.self.failed(); ++i) {
      ++member_.self.ticks;
      member_.Pass(100);
      damage_.Tick();
      member_.Run();
    }
  }
  // One bit of the disk.
  void Flip() { member_.store.tables[kTableRevisions].begin()->second[2] ^= 1; }

  TestMember member_;
  int readable_ = 0;
  Roster roster_{&member_.self, member_.raft, &member_.state.members};
  Farewells farewells_{&member_.self, member_.raft, &member_.state};
  Incarnations incarnations_{&roster_, &member_.state, &member_.engine};
  Peers peers_{{&member_.self, member_.raft, &roster_, &farewells_, &incarnations_, &member_.port}};
  Damage damage_{{&member_.self, member_.raft, &roster_, &peers_, &member_.engine, &member_.lanes},
                 [this] { ++readable_; }};
};

TEST_F(DamageTest, AScrubFindsWhatTheDiskHasChanged) {
  Begin({1});
  damage_.StartScrub();
  member_.Run();
  EXPECT_EQ(damage_.what(), "");

  Flip();
  member_.Pass(1'000'000);
  damage_.StartScrub();
  member_.Run();

  EXPECT_NE(damage_.what(), "");
  EXPECT_TRUE(damage_.IsCorrupt());
}

TEST_F(DamageTest, AStopDoesNotWaitForAScrubOrTakeItsEarlyEndForDamage) {
  Begin({1});
  for (int i = 0; i < 5000; ++i) member_.Put(std::to_string(i));
  Write();
  damage_.StartScrub();

  damage_.EndScrubs();
  member_.Run();

  EXPECT_LT(member_.store.scanned_pairs, 2000u);
  EXPECT_EQ(damage_.what(), "");
}

TEST_F(DamageTest, AScrubInSlicesCoversEveryRecordOnce) {
  Begin({1});
  for (int i = 0; i < 1000; ++i) member_.Put(std::to_string(i));
  Write();
  const std::atomic<bool> is_unwanted = false;
  Scrubber scrubber(member_.engine.store());

  int slices = 0;
  for (; !scrubber.is_done(); ++slices) scrubber.Step(1, /*has_newer_view=*/slices % 2 == 0, is_unwanted);

  EXPECT_GT(slices, 10);
  EXPECT_EQ(scrubber.result().digest, member_.state.digest());
}

TEST_F(DamageTest, AScrubStartsAgainAfterASnapshotWasInstalled) {
  Begin({1});
  damage_.StartScrub();
  member_.Run();
  const size_t pairs_per_scrub = member_.store.scanned_pairs.exchange(0);

  damage_.StartScrub();
  damage_.OnInstalled();
  member_.Run();

  EXPECT_EQ(member_.store.scanned_pairs, 2 * pairs_per_scrub);
  EXPECT_EQ(*member_.self.metrics.scrubs.completed, 2U);
  EXPECT_EQ(damage_.what(), "");
}

TEST_F(DamageTest, ASlowScrubThatMakesProgressIsNotStalled) {
  Begin({1});
  const std::string value(300'000, 'v');
  for (int i = 0; i < 200; ++i) member_.Put(std::to_string(i), value);
  Write();
  damage_.StartScrub();

  int minutes = 0;
  for (; damage_.is_scrubbing(); ++minutes) {
    for (int tick = 0; tick < 600; ++tick) damage_.Tick();
    EXPECT_FALSE(damage_.is_scrub_stalled());
    member_.lanes.RunLast();
  }

  EXPECT_GT(minutes, 3);
}

// A leader with such a record never got a new member up: that refused each snapshot, and here all seemed to be in order.
TEST_F(DamageTest, AScrubFindsADamagedSealBesideASoundRecord) {
  Begin({1});
  member_.store.tables[kTableRevisions].begin()->second.end()[-mvcc::kSealBytes] ^= 1;

  damage_.StartScrub();
  member_.Run();

  EXPECT_NE(damage_.what(), "");
}

// A single node has the only copy there is.
TEST_F(DamageTest, TheLastCopyStaysAndIsSoundAgainIfTheErrorPasses) {
  Begin({1});
  damage_.OnMissing(2);
  EXPECT_TRUE(damage_.is_apply_stuck());

  TickFor(30);

  EXPECT_FALSE(member_.self.failed());
  EXPECT_EQ(damage_.what(), "");  // The scrubs of meanwhile have found all in order.
  EXPECT_EQ(readable_, 1);
}

TEST_F(DamageTest, AnErrorDuringAScrubIsCheckedByAnotherOneWithoutARest) {
  Begin({1});
  damage_.StartScrub(/*is_urgent=*/false);
  damage_.OnMissing(2);
  member_.Pass(60'000);
  member_.Run();
  EXPECT_NE(damage_.what(), "");  // The scrub may have read the record before the error.

  TickFor(30);

  EXPECT_EQ(damage_.what(), "");
  EXPECT_EQ(readable_, 1);
}

TEST_F(DamageTest, EndsWhereAMajorityIsSoundWithoutIt) {
  Begin({1, 2, 3});
  Flip();
  damage_.Found("a bit has changed");
  SayHello(2, false);
  TickFor(20);
  EXPECT_FALSE(member_.self.failed());
  EXPECT_FALSE(damage_.IsCorrupt());  // The others may be two.

  SayHello(3, false);
  TickFor(20);

  EXPECT_TRUE(member_.self.failed());
}

// Else nobody would be left who can bring it up to date.
TEST_F(DamageTest, AMemberWithoutAStateIsNoSoundOne) {
  Begin({1, 2, 3});
  Flip();
  damage_.Found("a bit has changed");
  SayHello(2, false);
  SayHello(3, false, true);
  TickFor(20);
  EXPECT_FALSE(member_.self.failed());

  SayHello(3, false);
  TickFor(20);

  EXPECT_TRUE(member_.self.failed());
}

// It may be gone since.
TEST_F(DamageTest, WhatOthersSaidBeforeTheDamageWasFoundDoesNotCount) {
  Begin({1, 2, 3});
  SayHello(2, false);
  SayHello(3, false);
  Flip();
  damage_.Found("a bit has changed");
  SayHello(2, false);
  TickFor(20);

  EXPECT_FALSE(member_.self.failed());
}

TEST_F(DamageTest, NothingIsWrittenWhereNoMajorityIsSound) {
  Begin({1, 2, 3});
  Flip();
  damage_.Found("a bit has changed");
  SayHello(2, true);
  SayHello(3, false);

  TickFor(20);

  EXPECT_FALSE(member_.self.failed());
  EXPECT_TRUE(damage_.IsCorrupt());
}

class DigestMarksTest : public DamageTest {
 protected:
  void Report(uint64_t from, uint64_t digest) {
    std::string body;
    PutFixed64(&body, 5);
    PutFixed64(&body, digest);
    Reader reader(body);
    marks_.OnReport(from, &reader);
  }
  // The verdict that was proposed.
  std::optional<DigestVerdict> Verdict() {
    if (proposed_.empty()) return std::nullopt;
    Arena arena;
    Proposal proposal;
    ProposalReader reader(proposed_);
    KW_CHECK(reader.Next(&arena, &proposal) && proposal.kind == ProposalKind::kDigestVerdict);
    return proposal.verdict;
  }
  void LeadThree() {
    Begin({1, 2, 3});
    member_.LeadWith(2);
    member_.Run();
    marks_.ApplyMark(5);
    marks_.Finish();
  }

  std::string proposed_;
  Compaction compaction_{member_.self.config, &member_.state, &member_.engine, &member_.lanes};
  DigestMarks marks_{{&member_.self, member_.raft, &member_.state, &compaction_, &damage_, &member_.port},
                     [this](const std::string& command) { proposed_ = command; }};
};

TEST_F(DigestMarksTest, EqualStatesNeedNoVerdict) {
  LeadThree();
  Report(2, member_.state.digest());
  Report(3, member_.state.digest());

  EXPECT_FALSE(Verdict().has_value());
}

TEST_F(DigestMarksTest, AWaitingScrubStartsWhenAnotherMemberReportsDamage) {
  LeadThree();
  Flip();
  marks_.Tick();
  member_.Run();
  ASSERT_EQ(damage_.what(), "");

  SayHello(2, /*is_damaged=*/true);
  marks_.Tick();
  member_.Run();

  EXPECT_NE(damage_.what(), "");
}

TEST_F(DigestMarksTest, AStalledScrubIsReportedAndGivesUpItsTurn) {
  LeadThree();
  damage_.StartScrub(/*is_urgent=*/false);
  const auto tick_and_get_ticket = [this](int ticks) {
    for (int tick = 0; tick < ticks; ++tick) damage_.Tick();
    member_.sent.Take();
    marks_.Tick();
    return Reader(member_.sent.frames.at(0).body()).Fixed64();
  };
  EXPECT_EQ(tick_and_get_ticket(1199), ScrubTurns::kRunning);
  EXPECT_EQ(*member_.self.metrics.scrubs.stalled, 0U);

  EXPECT_EQ(tick_and_get_ticket(1), ScrubTurns::kNone);
  EXPECT_EQ(*member_.self.metrics.scrubs.stalled, 1U);

  member_.Run();
  EXPECT_EQ(*member_.self.metrics.scrubs.stalled, 0U);
  EXPECT_EQ(*member_.self.metrics.scrubs.completed, 1U);
}

TEST_F(DigestMarksTest, AMajorityIsRightAndTheOtherFencesItself) {
  LeadThree();
  Report(2, 99);
  EXPECT_FALSE(Verdict().has_value());  // One against one.
  Report(3, 99);

  ASSERT_TRUE(Verdict().has_value());
  EXPECT_TRUE(Verdict()->agreed);
  EXPECT_EQ(Verdict()->digest, 99u);
  marks_.ApplyVerdict(*Verdict());
  member_.Run();

  EXPECT_TRUE(member_.self.failed());
  EXPECT_EQ(member_.store.tables[kTableMeta].count(std::string(kMetaFenced)), 1u);
}

TEST_F(DigestMarksTest, WithoutAMajorityAllStayAndNobodyIsTrusted) {
  LeadThree();
  Report(2, 98);
  Report(3, 99);

  ASSERT_TRUE(Verdict().has_value());
  EXPECT_FALSE(Verdict()->agreed);
  marks_.ApplyVerdict(*Verdict());
  member_.Run();

  EXPECT_FALSE(member_.self.failed());
  EXPECT_NE(damage_.what(), "");
  EXPECT_EQ(member_.store.tables[kTableMeta].count(std::string(kMetaDisputed)), 1u);
}

// Members compact each at its own pace.
TEST_F(DigestMarksTest, ADigestCountsWithoutWhatACompactionHasStillToRemove) {
  Begin({1, 2, 3});
  member_.Put("a");
  ASSERT_TRUE(member_.state.mvcc->ApplyCompact(member_.state.mvcc->revision()).ok());
  marks_.ApplyMark(5);
  member_.raft->Step({.kind = raft::MessageKind::kHeartbeat, .from = 2, .to = 1, .term = 1});
  member_.Run();
  member_.sent.Take();
  marks_.Finish();
  EXPECT_TRUE(member_.sent.frames.empty());

  while (compaction_.Step()) {
  }
  member_.Run();
  compaction_.TakeDeletes();
  marks_.Finish();

  ASSERT_EQ(member_.sent.frames.size(), 1u);
  Reader reader(member_.sent.frames[0].body());
  EXPECT_EQ(reader.Fixed64(), 5u);
  EXPECT_EQ(reader.Fixed64(), member_.state.digest());
}

}  // namespace
}  // namespace keyway::core
