// SPDX-License-Identifier: Apache-2.0
//
// A snapshot on its way from one member to another: SnapshotSender and SnapshotInstaller.
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>

#include "kernel/replica/testing/replica_test_util.h"
#include "kernel/replica/snapshot/snapshot_installer.h"
#include "kernel/replica/snapshot/snapshot_sender.h"

namespace keyway::core {
namespace {

class SnapshotTransfer : public testing::Test {
 protected:
  SnapshotTransfer() {
    leader_.MakeRaft({1});
    leader_.Lead();
    for (int i = 0; i < 40; ++i) leader_.Put("key" + std::to_string(i), std::string(100, 'x'));
    leader_.state.SaveLease(7, leader_.state.LeaseValue(7), true);
    Store();

    follower_.MakeRaft({2});
    follower_.Put("old");
    follower_.engine.Write(std::exchange(follower_.state.changes, {}), [] {});
    follower_.Run();
  }
  // All that the leader has goes to its engine.
  void Store() {
    applied_.index = leader_.raft->applied_index();
    applied_.term = leader_.raft->term();
    applied_.revision = leader_.state.mvcc->revision();
    applied_.digest = leader_.state.digest();
    leader_.state.changes.Put(kTableMeta, kMetaApplied, SharedBytes::Copy(EncodeApplied(applied_)));
    leader_.engine.Write(std::exchange(leader_.state.changes, {}), [] {});
    leader_.Run();
  }
  // Whether the follower's engine has it, once it has what there is to write.
  bool HasMark(std::string_view key) {
    follower_.engine.Write(std::exchange(follower_.state.changes, {}), [] {});
    follower_.Run();
    return follower_.store.tables[kTableMeta].contains(std::string(key));
  }
  static CoreConfig SmallChunks() {
    CoreConfig config;
    config.steps.snapshot_chunk_bytes = 500;
    return config;
  }
  // What was counted of the way to the follower, and at the follower.
  std::pair<uint64_t, uint64_t> Counted(const std::string& what) {
    return {*leader_.registry.Counter("etcd_network_snapshot_send_" + what, "", {{"To", "2"}}),
            *follower_.registry.Counter("etcd_network_snapshot_receive_" + what, "", {{"From", "1"}})};
  }
  // Carries frames to and fro until nothing is on its way. `lose`: the number of a frame that is lost.
  void Carry(int lose = -1) {
    for (bool is_moving = true; is_moving;) {
      is_moving = false;
      leader_.Run();
      for (const SentFrames::Frame& frame : leader_.sent.Take()) {
        if (frame.header().kind != FrameKind::kSnapshotChunk || ++chunks_ == lose) continue;
        Reader reader(frame.body());
        installer_.OnChunk(frame.header(), &reader);
        follower_.Run();
        is_moving = true;
      }
      while (!is_enough_() && installer_.Step()) follower_.Run();
      if (is_enough_()) return;
      if (follower_.lanes.waiting() != 0) {  // Staging continues when its jobs have run.
        follower_.Run();
        is_moving = true;
      }
      for (const SentFrames::Frame& frame : follower_.sent.Take()) {
        if (frame.header().kind != FrameKind::kSnapshotAck) continue;
        Reader reader(frame.body());
        refused_ += sender_.OnAck(frame.header(), &reader) ? 1 : 0;
        is_moving = true;
      }
    }
  }

  std::function<bool()> is_enough_ = [] { return false; };  // Then Carry() ends.
  TestMember leader_{1, SmallChunks()}, follower_{2};
  Applied applied_;
  int chunks_ = 0, begun_ = 0, ended_ = 0, refused_ = 0;
  SnapshotSender sender_{&leader_.self, leader_.raft, &leader_.engine, &leader_.port, &leader_.state};
  SnapshotInstaller installer_{{&follower_.self, follower_.raft, &follower_.state, &follower_.engine,
                                &follower_.log_lane, &follower_.port, &follower_.lanes, {}, {}},
                               {[this] { ++begun_; }, [this](const Applied&) { ++ended_; }}};
};

TEST_F(SnapshotTransfer, BringsTheStateAndItsPlaceInTheLog) {
  sender_.Start(2);
  EXPECT_EQ(sender_.FirstNeeded(), 1u);
  Carry();

  EXPECT_GT(chunks_, 3);
  EXPECT_EQ(begun_, 1);
  EXPECT_EQ(ended_, 1);
  EXPECT_EQ(refused_, 0);
  EXPECT_FALSE(follower_.state.is_partial);
  EXPECT_EQ(follower_.state.digest(), applied_.digest);
  EXPECT_EQ(follower_.state.mvcc->revision(), applied_.revision);
  EXPECT_EQ(follower_.raft->applied_index(), applied_.index);
  EXPECT_EQ(follower_.log.base_index, applied_.index);
  EXPECT_EQ(follower_.store.tables[kTableRevisions], leader_.store.tables[kTableRevisions]);
  EXPECT_EQ(follower_.store.tables[kTableMeta].count(std::string(kMetaInstalling)), 0u);
  EXPECT_EQ(sender_.FirstNeeded(), UINT64_MAX);  // It is over.
  EXPECT_EQ(Counted("success"), std::pair(uint64_t{1}, uint64_t{1}));
}

TEST_F(SnapshotTransfer, WindowGrowsWithAFastReceiverAndShrinksAfterALoss) {
  for (int i = 0; i < 2000; ++i) leader_.Put("more" + std::to_string(i), std::string(100, 'x'));
  Store();
  sender_.Start(2);
  std::vector<int> windows;
  int before = 0;
  is_enough_ = [&] {
    if (chunks_ != before) windows.push_back(chunks_ - std::exchange(before, chunks_));
    return windows.size() == 5;
  };
  Carry();
  EXPECT_EQ(windows, (std::vector<int>{8, 16, 48, 64, 64}));

  sender_.Resend(2);
  EXPECT_EQ(leader_.sent.Take().size(), kSnapshotChunksInflight);
  is_enough_ = [] { return false; };
  Carry();
  EXPECT_EQ(ended_, 1);
  EXPECT_EQ(follower_.store.tables[kTableRevisions], leader_.store.tables[kTableRevisions]);
}

TEST_F(SnapshotTransfer, OfANewerClusterVersionIsRefusedByNameBeforeTheStateIsDiscarded) {
  applied_.cluster_version = kClusterVersionNewest + 1;
  Store();
  const auto tables = follower_.store.tables[kTableRevisions];
  sender_.Start(2);
  Carry();

  EXPECT_EQ(follower_.self.failure_reason(), FailureReason::kFormatTooNew);
  const std::string named = "has cluster version " + std::to_string(applied_.cluster_version);
  EXPECT_NE(follower_.self.failure().find(named), std::string::npos) << follower_.self.failure();
  EXPECT_EQ(begun_, 0);
  EXPECT_EQ(follower_.store.tables[kTableRevisions], tables);
}

// A crash in the middle must find out that the engine holds a part only.
// A follower with a slow disk kept the leader's old pages, until the leader's disk was full.
TEST_F(SnapshotTransfer, EndsWhenTheLogDoesNotGoOnAfterItAnyMore) {
  sender_.Start(2);
  leader_.Run();

  sender_.EndOutrun(applied_.index + 1);
  EXPECT_EQ(sender_.FirstNeeded(), applied_.index);
  sender_.EndOutrun(applied_.index + 2);
  EXPECT_EQ(sender_.FirstNeeded(), UINT64_MAX);
}

TEST_F(SnapshotTransfer, MarksTheEngineUntilAllIsThere) {
  sender_.Start(2);
  Carry(/*lose=*/2);

  EXPECT_TRUE(follower_.state.is_partial);
  EXPECT_EQ(follower_.store.tables[kTableMeta].count(std::string(kMetaInstalling)), 1u);
  EXPECT_EQ(follower_.store.tables[kTableMeta].count(std::string(kMetaApplied)), 0u);

  leader_.Pass(kSnapshotResendMaxMs + 1);
  sender_.Tick();
  Carry();
  EXPECT_FALSE(follower_.state.is_partial);
  EXPECT_EQ(ended_, 1);
}

TEST_F(SnapshotTransfer, IsGivenUpWhenNothingComesForLong) {
  sender_.Start(2);
  Carry(/*lose=*/2);

  leader_.Pass(kSnapshotStallMs + 1);
  follower_.Pass(kSnapshotStallMs + 1);
  sender_.Tick();
  installer_.Tick();

  EXPECT_EQ(sender_.FirstNeeded(), UINT64_MAX);
  EXPECT_FALSE(installer_.is_active());
  EXPECT_TRUE(follower_.state.is_partial);  // Until the next one.
  EXPECT_EQ(Counted("failures"), std::pair(uint64_t{1}, uint64_t{1}));
}

// On a slow link the next chunk stands behind all that was sent again.
TEST_F(SnapshotTransfer, GoesOnWhileOnlyWhatItHasComesAgain) {
  sender_.Start(2);
  leader_.Run();
  const std::vector<SentFrames::Frame> sent = leader_.sent.Take();
  const auto first = std::find_if(sent.begin(), sent.end(), [](const SentFrames::Frame& frame) {
    return frame.header().kind == FrameKind::kSnapshotChunk;
  });
  ASSERT_NE(first, sent.end());
  for (int i = 0; i < 3; ++i) {
    Reader reader(first->body());
    installer_.OnChunk(first->header(), &reader);
    follower_.Run();
    while (installer_.Step()) follower_.Run();
    follower_.Pass(kSnapshotStallMs - 1);
    installer_.Tick();
    EXPECT_TRUE(installer_.is_active()) << i;
  }
}

// Else Raft would send nothing more until the transfer counts as stalled.
TEST_F(SnapshotTransfer, IsAskedForAgainWhileTheEndIsNotAcknowledged) {
  sender_.Start(2);
  is_enough_ = [this] { return follower_.store.tables[kTableMeta].contains(std::string(kMetaApplied)); };
  Carry();
  is_enough_ = [] { return false; };
  leader_.Pass(kSnapshotResendMaxMs + 1);
  sender_.Tick();  // The last chunk comes again, while the index is being completed.
  for (const SentFrames::Frame& frame : leader_.sent.Take()) {
    Reader reader(frame.body());
    installer_.OnChunk(frame.header(), &reader);
  }
  for (const SentFrames::Frame& frame : follower_.sent.Take()) {
    Reader reader(frame.body());
    EXPECT_FALSE(sender_.OnAck(frame.header(), &reader));
  }
  while (installer_.Step()) {
  }
  ASSERT_EQ(ended_, 1);
  follower_.sent.Take();  // Lost, the end among it.

  leader_.Pass(kSnapshotResendMaxMs + 1);
  sender_.Tick();
  Carry();

  EXPECT_EQ(sender_.FirstNeeded(), UINT64_MAX);
}

// A crash would leave neither engine nor log with what it has acknowledged since the first: it would be refused for good.
TEST_F(SnapshotTransfer, ASecondOneWaitsUntilTheLogIsResetForTheFirst) {
  sender_.Start(2);
  is_enough_ = [this] { return follower_.store.tables[kTableMeta].contains(std::string(kMetaApplied)); };
  Carry();
  is_enough_ = [] { return false; };
  follower_.lanes.HoldLog();
  Carry();
  leader_.raft->Propose(SharedBytes::Copy("x"));
  leader_.Run();
  leader_.Put("later");
  Store();
  sender_.Start(2);
  const auto wait = [this](uint64_t ms) {
    for (uint64_t passed = 0; passed < ms; passed += 1000) {
      leader_.Pass(1000);
      sender_.Tick();
      Carry();
    }
  };
  wait(10 * kSnapshotStallMs);
  EXPECT_EQ(begun_, 1);
  EXPECT_TRUE(HasMark(kMetaApplied));
  EXPECT_TRUE(HasMark(kMetaLogReset));
  EXPECT_EQ(Counted("failures").first, 0u);  // The sender waits.

  follower_.lanes.RunHeld();
  wait(kSnapshotStallMs);
  ASSERT_EQ(ended_, 2);
  EXPECT_TRUE(HasMark(kMetaLogReset));
  follower_.lanes.RunHeld();
  EXPECT_FALSE(HasMark(kMetaLogReset));
}

TEST_F(SnapshotTransfer, AnEngineThatHangsDoesNotGatherTheChunksOfOneAfterTheOther) {
  for (int transfer = 0; transfer < 3; ++transfer) {
    sender_.Start(2);
    leader_.Run();
    for (const SentFrames::Frame& frame : leader_.sent.Take()) {
      if (frame.header().kind != FrameKind::kSnapshotChunk) continue;
      Reader reader(frame.body());
      installer_.OnChunk(frame.header(), &reader);
    }
    while (installer_.Step()) {  // And no lane runs.
    }
    sender_.EndAll();
    leader_.raft->Propose(SharedBytes::Copy("x"));
    leader_.Run();
    Store();
  }
  EXPECT_EQ(begun_, 1);

  follower_.Run();
  follower_.sent.Take();
  sender_.Start(2);
  Carry();
  EXPECT_EQ(ended_, 1);
}

TEST_F(SnapshotTransfer, ASlowDiskDoesNotFlushForEachChunk) {
  sender_.Start(2);
  leader_.Run();
  for (const SentFrames::Frame& frame : leader_.sent.Take()) {
    if (frame.header().kind != FrameKind::kSnapshotChunk) continue;
    Reader reader(frame.body());
    installer_.OnChunk(frame.header(), &reader);
  }
  while (installer_.Step()) {  // And no lane runs.
  }
  follower_.Run();

  const auto is_ack = [](const SentFrames::Frame& frame) {
    return frame.header().kind == FrameKind::kSnapshotAck;
  };
  EXPECT_EQ(std::ranges::count_if(follower_.sent.frames, is_ack), 2);  // The first, and all the others.
  Carry();
  EXPECT_EQ(follower_.store.tables[kTableRevisions], leader_.store.tables[kTableRevisions]);
}

TEST_F(SnapshotTransfer, KeepsTheOldDataIfTheSnapshotHasAnotherDigest) {
  follower_.state.is_partial = follower_.state.has_retired_copy = true;
  const auto old_records = follower_.store.tables[kTableRevisions];
  leader_.store.tables[kTableLeases].begin()->second[0] ^= 1;

  sender_.Start(2);
  Carry();

  EXPECT_EQ(refused_, 1);
  EXPECT_EQ(begun_, 0);
  EXPECT_EQ(follower_.store.tables[kTableRevisions], old_records);
  EXPECT_TRUE(follower_.store.tables[kTableIndex].empty());
}

// LMDB grows its file for a value that needs adjacent pages.
TEST(StagedSnapshot, ChunksFitIntoOnePageUnlessTheyAreOneItem) {
  std::string items;
  StateDigest expected;
  for (const size_t bytes : {1000U, 1000U, 1000U, 1000U, 9000U, 10U, 3000U, 3000U}) {
    const std::string key = std::to_string(items.size()), value(bytes, 'v');
    items.push_back(static_cast<char>(kTableLeases));
    PutBytes(&items, key);
    PutBytes(&items, value);
    expected.Add(kTableLeases, key, value);
  }
  CutItems cut;

  ASSERT_TRUE(CutChunk(MakeChunk(items), 0, &cut));

  std::string joined;
  std::vector<size_t> kilobytes;
  for (const SharedBytes& chunk : cut.staged) {
    EXPECT_TRUE(IsChunkIntact(chunk.view()));
    joined += chunk.view().substr(kChunkCrcBytes);
    kilobytes.push_back(chunk.size() / 1000);
  }
  EXPECT_EQ(joined, items);
  EXPECT_EQ(kilobytes, (std::vector<size_t>{3, 1, 9, 3, 3}));
  EXPECT_EQ(cut.digest.value(), expected.value());
  EXPECT_FALSE(CutChunk(MakeChunk(items + "x"), 0, &cut));
}

TEST_F(SnapshotTransfer, AMemberWithDataStagesSmallerChunksThanItReceives) {
  follower_.state.is_partial = follower_.state.has_retired_copy = true;
  for (int i = 0; i < 10; ++i) {
    leader_.Put("small" + std::to_string(i));
    leader_.Put("large" + std::to_string(i), std::string(kStagedChunkBytes, 'x'));
  }
  Store();
  sender_.Start(2);
  is_enough_ = [this] { return installer_.is_unpacking(); };
  Carry();
  EXPECT_GT(std::ssize(follower_.store.tables[kTableIndex]), chunks_);
  is_enough_ = [] { return false; };
  Carry();

  EXPECT_EQ(ended_, 1);
  EXPECT_EQ(follower_.store.tables[kTableRevisions], leader_.store.tables[kTableRevisions]);
  EXPECT_TRUE(follower_.store.tables[kTableIndex].empty());
}

TEST_F(SnapshotTransfer, TheReceiverReportsItsProgress) {
  const auto read = [this](const std::string& name) {
    return *follower_.registry.Gauge("keyway_snapshot_" + name, "");
  };
  Store();
  const mvcc::RecordTotals bound = leader_.state.mvcc->BoundRecords().value_or(mvcc::RecordTotals());
  leader_.store.tables[kTableMeta][std::string(kMetaRecordSizes)] =
      EncodeRecordSizes({applied_.digest, bound.count, bound.bytes, ""});
  sender_.Start(2);
  Carry(/*lose=*/6);
  sender_.Tick();
  for (const SentFrames::Frame& frame : leader_.sent.Take()) {
    Reader reader(frame.body());
    if (frame.header().kind == FrameKind::kSnapshotSize) installer_.OnSize(frame.header(), &reader);
  }
  follower_.Pass(10'000);
  installer_.Tick();

  EXPECT_EQ(read("phase"), 1U);
  EXPECT_NEAR(static_cast<double>(read("done_bytes")) / static_cast<double>(read("expected_bytes")), 0.5, 0.05);
  EXPECT_NEAR(static_cast<double>(read("remaining_seconds")), 13, 2);
  leader_.Pass(kSnapshotResendMaxMs + 1);
  sender_.Tick();
  Carry();
  EXPECT_EQ(ended_, 1);
  EXPECT_EQ(read("phase"), 0U);
}

// The engine of the leader gave back something else than it was given.
TEST_F(SnapshotTransfer, TakesNoStateWithAnotherDigest) {
  std::string& lease = leader_.store.tables[kTableLeases].begin()->second;
  lease[0] ^= 1;

  sender_.Start(2);
  Carry();

  EXPECT_EQ(ended_, 0);
  EXPECT_TRUE(follower_.state.is_partial);
  EXPECT_EQ(refused_, 1);  // The leader is to look at its engine.
}

}  // namespace
}  // namespace keyway::core
