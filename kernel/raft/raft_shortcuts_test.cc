// SPDX-License-Identifier: Apache-2.0
//
// When the shortcuts of a follower apply. raft_explorer_test.cc checks that they are safe.
#include <gtest/gtest.h>

#include <map>
#include <set>

#include "kernel/raft/testing/cluster_harness.h"

namespace keyway::raft {
namespace {

// Member 1 leads, and hears no acknowledgements. Only a shortcut can therefore commit an entry or confirm a read.
struct ShortcutCluster : Cluster {
  explicit ShortcutCluster(size_t voters = 3, size_t nodes = 0)
      : Cluster({.voters = voters, .nodes = nodes}) {
    Campaign(1);
    Settle();
    LoseAcknowledgements();
    on_send = [this](const Message& message) { ++sent[message.kind]; };
  }
  void LoseAcknowledgements() {
    lose = [](const Message& message) {
      return message.kind == MessageKind::kAppendResponse || message.kind == MessageKind::kHeartbeatResponse;
    };
  }
  // Returns whether `origin` applies its write.
  bool WritesAt(NodeId origin) {
    const uint64_t index = Propose(1, "write");
    Do(1, [&](Raft& leader) { leader.AnnounceWhenDurable(origin); });
    Settle();
    return raft(origin).applied_index() >= index;
  }
  bool ReadsAt(NodeId id) {
    const uint64_t before = reads_confirmed();
    Read(id);
    Settle();
    return reads_confirmed() > before;
  }

  std::map<MessageKind, int> sent;
};

TEST(RaftShortcuts, ApplyToTwoOrThreeVoters) {
  for (const size_t voters : {2, 3, 4, 5}) {
    ShortcutCluster cluster(voters);
    EXPECT_EQ(cluster.WritesAt(2), voters <= 3) << voters;
    EXPECT_EQ(cluster.ReadsAt(2), voters <= 3) << voters;
  }
}

TEST(RaftShortcuts, AReaderCommitsWhatAnotherFollowerHasAcknowledged) {
  ShortcutCluster cluster;
  ASSERT_TRUE(cluster.WritesAt(2));
  EXPECT_EQ(cluster.raft(3).applied_index(), 1u);

  ASSERT_TRUE(cluster.ReadsAt(3));
  EXPECT_EQ(cluster.raft(3).applied_index(), 2u);
  EXPECT_EQ(cluster.raft(1).commit_index(), 1u);
}

TEST(RaftShortcuts, OnlyMessagesThatCannotCommitAreDeferrable) {
  ShortcutCluster cluster;
  EXPECT_EQ(cluster.raft(1).FindDeferrableKind(), MessageKind::kAppendResponse);
  EXPECT_EQ(cluster.raft(2).FindDeferrableKind(), MessageKind::kAnnouncement);

  ASSERT_FALSE(cluster.WritesAt(1));
  EXPECT_EQ(cluster.raft(1).FindDeferrableKind(), std::nullopt);
  EXPECT_EQ(cluster.raft(2).FindDeferrableKind(), std::nullopt);
}

TEST(RaftShortcuts, AnAnnouncementReplacesACommitNotice) {
  for (const NodeId origin : {1, 2}) {
    ShortcutCluster cluster;
    cluster.lose = nullptr;
    ASSERT_TRUE(cluster.WritesAt(origin));
    EXPECT_EQ(cluster.sent[MessageKind::kAnnouncement], origin == 1 ? 0 : 1);
    EXPECT_EQ(cluster.sent[MessageKind::kAnnouncement] + cluster.sent[MessageKind::kAppend], 4);
  }
}

TEST(RaftShortcuts, NoSingleSlowDiskDelaysAWrite) {
  for (const NodeId slow : {1, 2, 3}) {
    ShortcutCluster cluster;
    cluster.lose = nullptr;
    cluster.held_disks = {slow};
    EXPECT_TRUE(cluster.WritesAt(2)) << slow;
  }
}

TEST(RaftShortcuts, ALaggingFollowersWriteDoesNotHoldUpReads) {
  ShortcutCluster cluster;
  cluster.lose = [](const Message& message) {
    return message.kind == MessageKind::kAppend && message.to == 2;
  };
  const uint64_t committed = cluster.Propose(1, std::string(1 << 20, 'x'));
  cluster.Settle();
  cluster.Isolate(3);

  ASSERT_FALSE(cluster.WritesAt(2));
  EXPECT_EQ(cluster.raft(1).ShownIndex(), committed);
}

TEST(RaftShortcuts, NothingIsAnnouncedWhileTheOtherFollowerLags) {
  ShortcutCluster cluster;
  cluster.lose = nullptr;
  cluster.held_disks = {3};
  ASSERT_TRUE(cluster.WritesAt(2));
  cluster.Run(7);
  cluster.sent.clear();
  ASSERT_TRUE(cluster.WritesAt(2));
  EXPECT_EQ(cluster.sent[MessageKind::kAnnouncement], 0);

  // An idle time does not show that the disk is fast again, but a write does.
  cluster.held_disks = {};
  cluster.Run(20);
  ASSERT_TRUE(cluster.WritesAt(2));
  EXPECT_EQ(cluster.sent[MessageKind::kAnnouncement], 0);
  cluster.Run(1);
  cluster.LoseAcknowledgements();
  EXPECT_TRUE(cluster.WritesAt(2));
}

TEST(RaftShortcuts, ARoundWaitsOnlyForEntriesThatAFollowerMayHaveCommitted) {
  for (const bool is_stored : {false, true}) {
    ShortcutCluster cluster;
    cluster.lose = [](const Message& message) { return message.kind == MessageKind::kAppendResponse; };
    cluster.held_disks = is_stored ? std::set<NodeId>{3} : std::set<NodeId>{2, 3};
    ASSERT_EQ(cluster.WritesAt(2), is_stored);
    EXPECT_EQ(cluster.ReadsAt(1), !is_stored);
  }
}

// An older release does not report its durable index.
TEST(RaftShortcuts, AFollowerThatReportsNothingMayHaveCommittedEveryAnnouncedEntry) {
  ShortcutCluster cluster;
  cluster.held_disks = {2, 3};
  ASSERT_FALSE(cluster.WritesAt(2));
  ASSERT_FALSE(cluster.ReadsAt(1));
  const uint64_t term = cluster.raft(1).term();
  for (const NodeId id : {2, 3}) {
    cluster.Inject(
        {.kind = MessageKind::kHeartbeatResponse, .from = id, .to = 1, .term = term, .context = 1});
  }
  EXPECT_EQ(cluster.reads_confirmed(), 0u);

  cluster.lose = nullptr;
  cluster.held_disks = {};
  cluster.Settle();
  EXPECT_EQ(cluster.reads_confirmed(), 1u);
}

TEST(RaftShortcuts, AFollowerNoticesThatTheLeaderLacksACommittedEntry) {
  // The leader's entry 2 is of term 2. It arrives alone, with a later entry, or only as the predecessor of one.
  const Message appends[] = {
      {.index = 1, .log_term = 1, .entries = {{.index = 2, .term = 2}}},
      {.index = 1, .log_term = 1, .entries = {{.index = 2, .term = 2}, {.index = 3, .term = 2}}},
      {.index = 2, .log_term = 2},
      {.index = 2, .log_term = 2, .entries = {{.index = 3, .term = 2}}}};
  for (Message append : appends) {
    Raft follower({.id = 2}, {.hard_state = {.term = 2, .commit = 2},
                              .entries = {{.index = 1, .term = 1}, {.index = 2, .term = 1}},
                              .configuration = {{1, 2, 3}, {}}});
    append.kind = MessageKind::kAppend;
    append.from = 3;
    append.to = 2;
    append.term = 2;
    follower.Step(append);
    EXPECT_EQ(follower.conflict_index(), 2u);
    EXPECT_TRUE(follower.TakeOutput().messages.empty());
  }
}

TEST(RaftShortcuts, AHeartbeatMakesUpForALostAnnouncement) {
  ShortcutCluster cluster;
  cluster.lose = [](const Message& message) { return message.kind == MessageKind::kAnnouncement; };
  cluster.WritesAt(2);
  cluster.Run(1);
  EXPECT_EQ(cluster.raft(2).applied_index(), 2u);
}

TEST(RaftShortcuts, AnAnnouncementEndsWithItsTerm) {
  Raft follower({.id = 2}, {.configuration = {{1, 2, 3}, {}}});
  follower.Step({.kind = MessageKind::kAnnouncement, .from = 1, .to = 2, .term = 1, .index = 1});
  follower.Step(
      {.kind = MessageKind::kAppend, .from = 3, .to = 2, .term = 2, .entries = {{.index = 1, .term = 2}}});
  follower.OnDurable(follower.TakeOutput().append->seq);
  EXPECT_EQ(follower.commit_index(), 0u);

  follower.Step({.kind = MessageKind::kAnnouncement, .from = 3, .to = 2, .term = 2, .index = 1});
  EXPECT_EQ(follower.commit_index(), 1u);
}

TEST(RaftShortcuts, AnAnnouncementThatOvertakesItsEntriesWaitsForThem) {
  Raft follower(
      {.id = 2},
      {.hard_state = {.term = 1}, .entries = {{.index = 1, .term = 1}}, .configuration = {{1, 2, 3}, {}}});
  follower.Step({.kind = MessageKind::kAnnouncement, .from = 3, .to = 2, .term = 2, .index = 1});
  ASSERT_EQ(follower.commit_index(), 0u);

  follower.Step(
      {.kind = MessageKind::kAppend, .from = 3, .to = 2, .term = 2, .entries = {{.index = 1, .term = 2}}});
  follower.OnDurable(follower.TakeOutput().append->seq);
  EXPECT_EQ(follower.commit_index(), 1u);
}

TEST(RaftShortcuts, PauseDuringAMembershipChangeAndNeverApplyToLearners) {
  ShortcutCluster cluster(3, 4);
  ASSERT_NE(cluster.ProposeConfiguration(1, {{1, 2, 3}, {4}}), 0u);
  EXPECT_FALSE(cluster.WritesAt(2));
  EXPECT_FALSE(cluster.ReadsAt(2));

  cluster.lose = nullptr;
  cluster.Run(3);
  ASSERT_EQ(cluster.raft(4).applied_index(), cluster.raft(1).last_index());
  cluster.LoseAcknowledgements();
  EXPECT_FALSE(cluster.WritesAt(4));
  EXPECT_FALSE(cluster.ReadsAt(4));
  EXPECT_TRUE(cluster.WritesAt(2));
  EXPECT_TRUE(cluster.ReadsAt(2));
}

TEST(RaftShortcuts, AMemberThatLostItsLogConfirmsNothing) {
  ShortcutCluster cluster;
  ASSERT_TRUE(cluster.LoseLog(2));
  cluster.Restart(2);
  cluster.Run(1);
  ASSERT_EQ(cluster.raft(2).leader(), 1u);
  EXPECT_FALSE(cluster.ReadsAt(2));
}

TEST(RaftShortcuts, OnlyAMemberInTheLeadersTermConfirmsIt) {
  ShortcutCluster cluster;
  const Raft& leader = cluster.raft(1);
  EXPECT_TRUE(leader.IsConfirmedBy(2, leader.term()));
  EXPECT_FALSE(leader.IsConfirmedBy(2, leader.term() + 1));
  EXPECT_FALSE(leader.IsConfirmedBy(2, 0));  // As an older release sends it.
  EXPECT_FALSE(leader.IsConfirmedBy(9, leader.term()));
}

TEST(RaftShortcuts, AReadDoesNotWaitForAnIndexThatTheNextLeaderDropped) {
  ShortcutCluster cluster;
  cluster.Isolate(1);
  for (int i = 0; i < 5; ++i) cluster.WritesAt(2);
  const uint64_t index = cluster.raft(1).ShownIndex(), term = cluster.raft(1).term();
  EXPECT_FALSE(cluster.raft(2).HasApplied(index, term));

  cluster.lose = nullptr;
  cluster.Run(40);
  ASSERT_LT(cluster.raft(2).applied_index(), index);
  EXPECT_TRUE(cluster.raft(2).HasApplied(index, term));
}

}  // namespace
}  // namespace keyway::raft
