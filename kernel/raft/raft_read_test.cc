// SPDX-License-Identifier: Apache-2.0
//
// ReadIndex (dissertation 6.4). The harness checks that no confirmed read is stale.
#include <memory>
#include <utility>
#include <vector>

#include "gtest/gtest.h"
#include "kernel/raft/testing/cluster_harness.h"

namespace keyway::raft {
namespace {

TEST(RaftRead, SingleVoterAnswersAtOnce) {
  Cluster cluster({.voters = 1});
  ASSERT_EQ(cluster.RunUntilLeader(), 1u);

  cluster.Read(1);

  EXPECT_EQ(cluster.reads_confirmed(), 1u);
}

// The only voter, just elected.
std::unique_ptr<Raft> LeaderOf(InitialState state) {
  Options options;
  options.id = 1;
  auto raft = std::make_unique<Raft>(options, std::move(state));
  raft->Campaign();
  raft->OnDurable(raft->TakeOutput().append->seq);
  raft->OnDurable(raft->TakeOutput().append->seq);
  return raft;
}

// What a read waits for at a single voter with two entries that are committed and not applied.
uint64_t IndexOfRead(std::vector<NodeId> learners) {
  InitialState state;
  state.configuration = {{1}, learners};
  const std::unique_ptr<Raft> leader = LeaderOf(std::move(state));
  Raft& raft = *leader;
  raft.OnApplied(1);
  for (int i = 0; i < 2; ++i) raft.Propose(SharedBytes::Copy("long"));
  raft.OnDurable(raft.TakeOutput().append->seq);
  EXPECT_EQ(raft.commit_index(), 3u);
  for (NodeId learner : learners) {
    Message response;
    response.kind = MessageKind::kAppendResponse;
    response.from = learner;
    response.to = 1;
    response.term = raft.term();
    response.index = 3;
    raft.Step(response);
  }
  (void)raft.TakeOutput();  // Tells them.
  raft.ReadIndex(7);
  const Output output = raft.TakeOutput();
  return output.reads.size() == 1 ? output.reads[0].index : 0;
}

TEST(RaftRead, OfANodeThatIsAloneDoesNotWaitForALongEntry) { EXPECT_EQ(IndexOfRead({}), 1u); }

TEST(RaftRead, SeesWhatOnlyAnotherMemberHasApplied) { EXPECT_EQ(IndexOfRead({2}), 3u); }

// The learner receives and applies entry 3 before the leader has applied the learner's removal in entry 2.
TEST(RaftRead, SeesWhatARemovedLearnerHasApplied) {
  InitialState state;
  state.configuration = {{1}, {2}};
  const std::unique_ptr<Raft> raft = LeaderOf(std::move(state));
  raft->OnApplied(1);
  const auto finish_write = [&raft] { raft->OnDurable(raft->TakeOutput().append->seq); };
  ASSERT_EQ(raft->ProposeConfiguration(SharedBytes::Copy("remove 2")), 2u);
  ASSERT_EQ(raft->Propose(SharedBytes::Copy("write")), 3u);
  finish_write();
  finish_write();  // This write stores the commit index, which the change needs.
  ASSERT_EQ(raft->applicable_index(), 3u);
  raft->ApplyConfiguration({{1}, {}});
  raft->OnApplied(2);

  raft->ReadIndex(7);

  const Output output = raft->TakeOutput();
  ASSERT_EQ(output.reads.size(), 1u);
  EXPECT_EQ(output.reads[0].index, 3u);

  // Later entries reach no other member, so reads do not wait for them.
  raft->OnApplied(3);
  raft->Propose(SharedBytes::Copy("long"));
  finish_write();
  ASSERT_EQ(raft->commit_index(), 4u);
  EXPECT_EQ(raft->ShownIndex(), 3u);
}

// What it has committed in an earlier life, it may have applied and answered then.
TEST(RaftRead, OfANodeThatWasRestartedWaitsForAllThatItHad) {
  InitialState state;
  state.hard_state = {1, 1, 2};
  for (uint64_t index : {1, 2}) {
    Entry entry;
    entry.index = index;
    entry.term = 1;
    state.entries.push_back(entry);
  }
  state.configuration = {{1}, {}};
  const std::unique_ptr<Raft> raft = LeaderOf(std::move(state));
  ASSERT_EQ(raft->applied_index(), 0u);
  raft->ReadIndex(7);
  const Output output = raft->TakeOutput();
  ASSERT_EQ(output.reads.size(), 1u);
  EXPECT_EQ(output.reads[0].index, 2u);
}

TEST(RaftRead, LeaderAsksAMajority) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Propose(leader, "x");
  cluster.Settle();

  cluster.Read(leader);
  EXPECT_EQ(cluster.reads_confirmed(), 0u);
  cluster.Settle();
  EXPECT_EQ(cluster.reads_confirmed(), 1u);
}

TEST(RaftRead, LeaderWithoutQuorumConfirmsNothing) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Isolate(leader);
  cluster.Read(leader);
  cluster.Run(3);
  EXPECT_EQ(cluster.reads_confirmed(), 0u);

  cluster.Run(20);  // It steps down: the read has failed.

  EXPECT_EQ(cluster.reads_confirmed(), 0u);
  EXPECT_EQ(cluster.reads_failed(), 1u);
}

// Dissertation 6.4, step 1.
TEST(RaftRead, WaitsForACommitInTheTerm) {
  Cluster cluster({.voters = 3});
  cluster.hold_writes = true;
  cluster.Campaign(1);
  cluster.Settle();
  cluster.CompleteWrite(1);
  cluster.Settle();
  for (NodeId id : {2, 3}) cluster.CompleteWrite(id);
  cluster.Settle();
  ASSERT_EQ(cluster.raft(1).role(), Role::kLeader);
  cluster.Read(1);
  cluster.Settle();
  EXPECT_EQ(cluster.reads_waiting(), 1u);

  cluster.hold_writes = false;
  cluster.Settle();

  EXPECT_EQ(cluster.reads_confirmed(), 1u);
}

TEST(RaftRead, ReadsOfOneOutputShareARound) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Run(1);
  size_t heartbeats = 0;
  size_t requests = 0;
  cluster.on_send = [&](const Message& message) {
    if (message.kind == MessageKind::kHeartbeat) ++heartbeats;
    if (message.kind == MessageKind::kReadIndex) ++requests;
  };
  size_t answers = 0;
  for (NodeId id : {leader, leader % 3 + 1}) {
    std::vector<ReadState> reads;
    Raft& raft = cluster.raft(id);
    for (uint64_t context = 1000; context < 1100; ++context) raft.ReadIndex(context);
    Output output = raft.TakeOutput();
    size_t sent = 0;
    for (const Message& message : output.messages) {
      if (message.kind == MessageKind::kHeartbeat || message.kind == MessageKind::kReadIndex) ++sent;
    }
    EXPECT_EQ(sent, id == leader ? 2u : 1u);
    answers += output.reads.size();
  }
  EXPECT_EQ(answers, 0u);
}

// Else one that was on its way for long could vouch for a leader that has been replaced.
TEST(RaftRead, AnAnswerConfirmsNoLaterRound) {
  Cluster cluster({.voters = 3});
  Raft& raft = cluster.raft(cluster.RunUntilLeader());
  const auto ask = [&](uint64_t context) {
    raft.ReadIndex(context);
    for (const Message& message : raft.TakeOutput().messages) {
      if (message.kind == MessageKind::kHeartbeat) return message;
    }
    return Message();
  };
  const Message first = ask(1), second = ask(2);
  ASSERT_LT(first.context, second.context);

  Message answer;
  answer.kind = MessageKind::kHeartbeatResponse;
  answer.from = first.to;
  answer.to = first.from;
  answer.term = first.term;
  answer.context = first.context;
  raft.Step(answer);

  const std::vector<ReadState> reads = raft.TakeOutput().reads;
  ASSERT_EQ(reads.size(), 1u);
  EXPECT_EQ(reads[0].context, 1u);
}

// Many rounds cannot pile up: what comes while some are under way joins the next.
TEST(RaftRead, RoundsUnderWayAreBounded) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  size_t heartbeats = 0;
  cluster.on_send = [&](const Message& message) {
    if (message.kind == MessageKind::kHeartbeat) ++heartbeats;
  };
  for (int i = 0; i < 100; ++i) cluster.Read(leader);
  EXPECT_EQ(heartbeats, 2 * 32u);

  cluster.Settle();

  EXPECT_EQ(cluster.reads_confirmed(), 100u);
}

TEST(RaftRead, FollowerAsksItsLeader) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Run(1);
  const NodeId follower = leader % 3 + 1;

  for (int i = 0; i < 3; ++i) cluster.Read(follower);
  cluster.Settle();

  EXPECT_EQ(cluster.reads_confirmed(), 3u);
}

TEST(RaftRead, FailsWithoutALeader) {
  Cluster cluster({.voters = 3});

  cluster.Read(1);

  EXPECT_EQ(cluster.reads_failed(), 1u);
}

TEST(RaftRead, AsksAgainWhenTheLeaderDoesNotAnswer) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Run(1);
  cluster.lose = [](const Message& message) { return message.kind == MessageKind::kReadIndexResponse; };
  cluster.Read(leader % 3 + 1);
  cluster.Run(9);
  EXPECT_EQ(cluster.reads_confirmed(), 0u);

  cluster.lose = nullptr;
  cluster.Run(1);

  EXPECT_EQ(cluster.reads_confirmed(), 1u);
  EXPECT_EQ(cluster.reads_failed(), 0u);
}

TEST(RaftRead, FailsWhenTheLeaderChanges) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Run(1);
  const NodeId follower = leader % 3 + 1;
  cluster.lose = [](const Message& message) { return message.kind == MessageKind::kReadIndexResponse; };
  cluster.Read(follower);
  cluster.Do(leader, [&](Raft& raft) { raft.TransferLeadership(follower % 3 + 1); });
  cluster.Settle();

  EXPECT_EQ(cluster.reads_failed(), 1u);
  EXPECT_EQ(cluster.reads_waiting(), 0u);
}

// An answer for an earlier incarnation of the follower must not confirm a read of this one.
TEST(RaftRead, RestartedFollowerIgnoresOldAnswers) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Run(1);
  const NodeId follower = leader % 3 + 1;
  std::vector<Message> answers;
  cluster.on_send = [&](const Message& message) {
    if (message.kind == MessageKind::kReadIndexResponse) answers.push_back(message);
  };
  cluster.lose = [](const Message& message) { return message.kind == MessageKind::kReadIndexResponse; };
  cluster.Read(follower);
  cluster.Settle();
  ASSERT_EQ(answers.size(), 1u);
  cluster.Restart(follower);
  cluster.Run(1);
  cluster.Propose(leader, "newer");
  cluster.Settle();

  cluster.Read(follower);
  cluster.Inject(answers[0]);

  EXPECT_EQ(cluster.reads_confirmed(), 0u);
  EXPECT_FALSE(cluster.failed());
}

// Answers of learners prove nothing.
TEST(RaftRead, LearnersDoNotConfirm) {
  Cluster cluster({.voters = 2, .nodes = 3});
  const NodeId leader = cluster.RunUntilLeader();
  const NodeId other = 3 - leader;
  cluster.ProposeConfiguration(leader, {{1, 2}, {3}});
  cluster.Run(3);
  cluster.Crash(other);

  cluster.Read(leader);
  cluster.Run(3);
  EXPECT_EQ(cluster.reads_confirmed(), 0u);
  cluster.Restart(other);
  cluster.Run(3);
  EXPECT_EQ(cluster.reads_confirmed(), 1u);
}

}  // namespace
}  // namespace keyway::raft
