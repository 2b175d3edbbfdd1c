// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/peers/acquaintance.h"

#include <gtest/gtest.h>

namespace keyway::core {
namespace {

using raft::MessageKind;

raft::Message Said(MessageKind kind, uint64_t term, uint64_t index = 0, bool reject = false) {
  raft::Message message;
  message.kind = kind;
  message.term = term;
  message.index = index;
  message.reject = reject;
  return message;
}

TEST(Acquaintance, AnOlderLogOfTheSameTermLacksWhatWasAcknowledged) {
  Acquaintance peer;
  peer.Note(Said(MessageKind::kAppendResponse, 4, 100));

  EXPECT_TRUE(peer.HasLost({.term = 4, .index = 99}));
  EXPECT_FALSE(peer.HasLost({.term = 4, .index = 100}));
  EXPECT_FALSE(peer.HasLost({.term = 4, .index = kIndexUnknown}));
}

TEST(Acquaintance, AnAnnouncementCountsAsAnAcknowledgement) {
  Acquaintance leader;
  leader.Note(Said(MessageKind::kAnnouncement, 4, 100));

  EXPECT_TRUE(leader.HasLost({.term = 4, .index = 99}));
  EXPECT_FALSE(leader.HasLost({.term = 4, .index = 100}));
}

// The followers may commit an entry before the leader's own fsync has finished.
TEST(Acquaintance, ACommitIndexCountsOnlyIfTheLeaderHasItOnDisk) {
  for (const bool is_durable : {false, true}) {
    Acquaintance leader;
    leader.Note({.kind = MessageKind::kAppend, .term = 4, .commit = 100, .is_commit_durable = is_durable});
    EXPECT_EQ(leader.HasLost({.term = 4, .index = 99}), is_durable);
  }
}

// A vote, or an answer to a heartbeat, is told when its term is on disk.
TEST(Acquaintance, AnOlderTermHasForgottenVotes) {
  Acquaintance peer;
  peer.Note(Said(MessageKind::kVoteResponse, 5));

  EXPECT_TRUE(peer.HasLost({.term = 4, .index = 1000}));
  EXPECT_FALSE(peer.HasLost({.term = 5, .index = 0}));
}

// The leader of a later term may have replaced entries that were acknowledged, but not committed.
TEST(Acquaintance, AShorterLogOfALaterTermIsSound) {
  Acquaintance peer;
  peer.Note(Said(MessageKind::kAppendResponse, 4, 100));

  EXPECT_FALSE(peer.HasLost({.term = 5, .index = 60}));
}

// Its last entry when it stands for election, or when it starts, may not be of the leader's log.
TEST(Acquaintance, OnlyWhatALeaderCountsOnCounts) {
  Acquaintance peer;
  peer.Greet(1, {.term = 4, .index = 200});
  peer.Note(Said(MessageKind::kVote, 4, 200));
  peer.Note(Said(MessageKind::kAppendResponse, 4, 150, /*reject=*/true));

  EXPECT_FALSE(peer.HasLost({.term = 4, .index = 151}));
}

TEST(Acquaintance, APreVoteIsNoPromise) {
  Acquaintance peer;
  peer.Note(Said(MessageKind::kPreVote, 9, 10));
  peer.Note(Said(MessageKind::kPreVoteResponse, 9));

  EXPECT_FALSE(peer.HasLost({.term = 8, .index = 10}));
}

TEST(Acquaintance, ALeaderTellsHowFarItsOwnLogIsDurable) {
  Acquaintance peer;
  raft::Message heartbeat = Said(MessageKind::kHeartbeat, 4);
  heartbeat.hint = 300;
  peer.Note(heartbeat);

  EXPECT_TRUE(peer.HasLost({.term = 4, .index = 250}));
}

// What an earlier process has sent may arrive behind the hello of the next one.
TEST(Acquaintance, EarlierProcessesAreStillHeard) {
  Acquaintance peer;
  peer.Greet(11, {});
  peer.Greet(12, {});

  EXPECT_TRUE(peer.IsGreeted(11));
  EXPECT_TRUE(peer.IsGreeted(12));
  EXPECT_FALSE(peer.IsGreeted(13));
  EXPECT_EQ(peer.start(), 12u);
}

}  // namespace
}  // namespace keyway::core
