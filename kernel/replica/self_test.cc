// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/self.h"

#include <gtest/gtest.h>

#include "kernel/raft/wire.h"
#include "kernel/replica/testing/replica_test_util.h"

namespace keyway::core {
namespace {

// What comes after it is mostly a consequence.
TEST(Self, KeepsTheFirstReasonWhyItFailed) {
  TestMember member;
  EXPECT_FALSE(member.self.failed());

  member.self.Fail("the disk is full");
  member.self.Fail("the log cannot be written");
  member.self.End();

  EXPECT_TRUE(member.self.failed());
  EXPECT_EQ(member.self.failure(), "the disk is full");
}

TEST(Self, IsKnownByTheNameThatItTriesUntilItHasOne) {
  TestMember member;
  member.self.identity = {.incarnation = 11};
  member.self.tried = {.cluster_id = 7, .member_id = 8, .incarnation = 11};

  EXPECT_EQ(member.self.name().member_id, 8u);
  member.self.identity = {.cluster_id = 5, .member_id = 6, .incarnation = 11};
  EXPECT_EQ(member.self.name().member_id, 6u);
}

TEST(PeerPort, SaysOnEachFrameWhoSpeaks) {
  TestMember member;

  member.port.Send(2, KW_LANE_CONTROL, member.port.Frame(FrameKind::kSnapshotAck, 2) + "a", "b");

  ASSERT_EQ(member.sent.frames.size(), 1u);
  const SentFrames::Frame& frame = member.sent.frames[0];
  EXPECT_EQ(frame.header().kind, FrameKind::kSnapshotAck);
  EXPECT_EQ(frame.header().cluster_id, 100u);
  EXPECT_EQ(frame.header().from, 1u);
  EXPECT_EQ(frame.header().to, 2u);
  EXPECT_EQ(frame.header().incarnation, 11u);
  EXPECT_EQ(frame.header().start, member.self.start);
  EXPECT_EQ(frame.body(), "ab");
}

// One that overtook those with entries would be refused: 54 puts/s instead of 315 over a slow link.
TEST(PeerPort, SendsAllAppendsOnTheSameLane) {
  TestMember member;
  raft::Message append{.kind = raft::MessageKind::kAppend, .from = 1, .to = 2};
  const raft::Message heartbeat{.kind = raft::MessageKind::kHeartbeat, .from = 1, .to = 2};

  member.port.Send(append);
  append.entries.push_back({.index = 1, .term = 1});
  member.port.Send(append);
  member.port.Send(heartbeat);

  EXPECT_EQ(member.sent.frames[0].lane, uint32_t{KW_LANE_BULK});
  EXPECT_EQ(member.sent.frames[1].lane, uint32_t{KW_LANE_BULK});
  EXPECT_EQ(member.sent.frames[2].lane, uint32_t{KW_LANE_CONTROL});
}

// A follower that had room again got 16 MB in one turn of the leader.
TEST(PeerPort, AppendsBeyondTheShareOfATurnWaitInOrder) {
  TestMember member;
  const auto append = [](uint64_t index, size_t bytes) {
    raft::Message message{.kind = raft::MessageKind::kAppend, .from = 1, .to = 2, .index = index};
    const SharedBytes data = SharedBytes::Copy(std::string(bytes, 'x'));
    if (bytes != 0) message.entries.push_back({.index = index + 1, .term = 1, .data = data});
    return message;
  };
  const auto sizes = [&] {
    std::vector<size_t> hundreds;
    for (const SentFrames::Frame& frame : member.sent.Take()) hundreds.push_back(frame.body().size() / 100);
    return hundreds;
  };

  member.port.BeginTurn(150);
  for (size_t bytes : {100, 200, 300, 0, 400}) member.port.Send(append(1, bytes));
  member.port.Send({.kind = raft::MessageKind::kHeartbeat, .from = 1, .to = 2});

  EXPECT_EQ(sizes(), (std::vector<size_t>{1, 2, 0}));
  member.port.BeginTurn(150);
  member.port.Send(append(1, 500));
  EXPECT_EQ(sizes(), (std::vector<size_t>{3}));
  EXPECT_TRUE(member.port.has_waiting());
  member.port.BeginTurn(1000);
  EXPECT_EQ(sizes(), (std::vector<size_t>{0, 4, 5}));
  EXPECT_FALSE(member.port.has_waiting());
}

}  // namespace
}  // namespace keyway::core
