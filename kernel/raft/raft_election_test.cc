// SPDX-License-Identifier: Apache-2.0
//
// Elections (Raft paper, 5.2, 5.4.1), PreVote (dissertation 9.6), CheckQuorum (6.2), leadership
// transfer (3.10).
#include <set>

#include "gtest/gtest.h"
#include "kernel/raft/testing/cluster_harness.h"
#include "tests/runner/run_mode.h"

namespace keyway::raft {
namespace {

// Raft paper, 5.2.
TEST(RaftElection, OneLeaderIsElectedAndAppendsAnEmptyEntry) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  ASSERT_NE(leader, 0u);
  cluster.Run(2);

  for (NodeId id = 1; id <= 3; ++id) {
    EXPECT_EQ(cluster.raft(id).leader(), leader);
    EXPECT_EQ(cluster.raft(id).role() == Role::kLeader, id == leader);
    EXPECT_EQ(cluster.raft(id).commit_index(), 1u);
  }
  EXPECT_EQ(cluster.DataAt(1), "0:");
}

TEST(RaftElection, NewLeaderReplacesACrashedOne) {
  Cluster cluster({.voters = 3});
  const NodeId first = cluster.RunUntilLeader();
  const uint64_t term = cluster.raft(first).term();
  cluster.Crash(first);

  cluster.Run(21);

  const NodeId second = cluster.Leader();
  ASSERT_NE(second, 0u);
  EXPECT_NE(second, first);
  EXPECT_GT(cluster.raft(second).term(), term);
}

TEST(RaftElection, MinorityElectsNobody) {
  Cluster cluster({.voters = 5});
  for (NodeId id : {3, 4, 5}) cluster.Crash(id);

  cluster.Run(100);

  EXPECT_EQ(cluster.Leader(), 0u);
  EXPECT_EQ(cluster.raft(1).term(), 0u);  // PreVote: the term does not grow.
}

// A log that ended with (3, term 2) was damaged: nothing behind entry 1 is left.
Raft MakeWithPromise() {
  Options options;
  options.id = 1;
  InitialState state;
  state.hard_state = {.term = 2, .vote = 0, .commit = 1};
  state.base_index = state.applied = 1;
  state.base_term = 1;
  state.configuration.voters = {1, 2, 3};
  state.promised_index = 3;
  state.promised_term = 2;
  return Raft(options, std::move(state));
}

// Gives the log store what it is to write, and says that it is durable.
Output TakeDurable(Raft& raft) {
  Output output = raft.TakeOutput();
  if (output.append.has_value()) raft.OnDurable(output.append->seq);
  Output more = raft.TakeOutput();
  for (Message& message : more.messages) output.messages.push_back(std::move(message));
  return output;
}

TEST(RaftElection, VoterWithALostLogVotesAsIfItHadIt) {
  struct Case {
    uint64_t index, term;
    bool grants;
  };
  for (const Case& candidate : {Case{1, 1, false}, Case{9, 1, false}, Case{2, 2, false}, Case{3, 2, true},
                                Case{4, 2, true}, Case{1, 3, true}}) {
    Raft raft = MakeWithPromise();
    Message request;
    request.kind = MessageKind::kVote;
    request.from = 2;
    request.to = 1;
    request.term = 4;
    request.index = candidate.index;
    request.log_term = candidate.term;
    raft.Step(request);
    const Output output = TakeDurable(raft);
    ASSERT_EQ(output.messages.size(), 1u);
    EXPECT_EQ(!output.messages[0].reject, candidate.grants) << candidate.index << ", " << candidate.term;
  }
}

TEST(RaftElection, NodeWithALostLogCampaignsOnlyWhenItHasItAgain) {
  Raft raft = MakeWithPromise();
  for (int i = 0; i < 100; ++i) raft.Tick();
  EXPECT_EQ(raft.role(), Role::kFollower);
  Message append;
  append.kind = MessageKind::kAppend;
  append.from = 2;
  append.to = 1;
  append.term = 2;
  append.index = 3;
  append.log_term = 2;
  raft.Step(append);
  Output refused = TakeDurable(raft);
  ASSERT_EQ(refused.messages.size(), 1u);
  EXPECT_TRUE(refused.messages[0].reject);
  EXPECT_TRUE(refused.messages[0].lost_log);
  EXPECT_EQ(refused.messages[0].hint, 1u);

  append.index = 1;
  append.log_term = 1;
  for (uint64_t index : {2, 3}) {
    Entry& entry = append.entries.emplace_back();
    entry.index = index;
    entry.term = 2;
  }
  raft.Step(append);
  EXPECT_TRUE(raft.IsBehindPromise());  // Not durable yet.
  TakeDurable(raft);
  EXPECT_FALSE(raft.IsBehindPromise());
  for (int i = 0; i < 100; ++i) raft.Tick();
  EXPECT_EQ(raft.role(), Role::kPreCandidate);
}

// The leader believes that the follower has everything, and has nothing new to send.
TEST(RaftElection, FollowerWithALostLogIsSentItAgain) {
  for (uint64_t seed = 1; seed <= ScaleToTier(20U); ++seed) {
    Cluster cluster({.seed = seed, .voters = 3});
    const NodeId leader = cluster.RunUntilLeader();
    ASSERT_NE(leader, 0u);
    for (int i = 0; i < 5; ++i) cluster.Propose(leader, "x");
    cluster.Run(3);
    const uint64_t last = cluster.raft(leader).last_index();
    const NodeId follower = leader % 3 + 1;
    ASSERT_TRUE(cluster.LoseLog(follower));
    cluster.Restart(follower);
    EXPECT_EQ(cluster.raft(follower).IsBehindPromise(), cluster.engine(follower).applied < last);
    cluster.Run(5);
    EXPECT_EQ(cluster.Leader(), leader);
    EXPECT_EQ(cluster.raft(follower).last_index(), last);
    EXPECT_FALSE(cluster.raft(follower).IsBehindPromise());
    ASSERT_FALSE(cluster.failed());
  }
}

// Raft paper, 5.4.1: every pair of logs up to two entries; the voter grants only to one as up to date.
// A candidate that not all of its voters hear asks again and again, and is never elected.
TEST(RaftElection, VoterThatIsAskedAgainAndAgainStandsItself) {
  Options options;
  options.id = 1;
  InitialState state;
  state.configuration.voters = {1, 2, 3};
  Raft raft(options, std::move(state));
  Message request;
  request.kind = MessageKind::kVote;
  request.from = 2;
  request.to = 1;
  request.term = 4;

  for (uint32_t tick = 0; tick < 3 * options.election_ticks && raft.role() == Role::kFollower; ++tick) {
    raft.Step(request);
    TakeDurable(raft);
    raft.Tick();
  }

  EXPECT_EQ(raft.role(), Role::kPreCandidate);
}

TEST(RaftElection, VoterRefusesLessUpToDateLogs) {
  const std::vector<std::vector<uint64_t>> logs = {{}, {1}, {2}, {1, 1}, {1, 2}, {2, 2}};
  for (const auto& mine : logs) {
    for (const auto& theirs : logs) {
      for (MessageKind kind : {MessageKind::kVote, MessageKind::kPreVote}) {
        Options options;
        options.id = 1;
        InitialState state;
        state.hard_state.term = 2;
        state.configuration.voters = {1, 2, 3};
        for (uint64_t term : mine) {
          Entry& entry = state.entries.emplace_back();
          entry.index = state.entries.size();
          entry.term = term;
        }
        Raft raft(options, std::move(state));
        Message request;
        request.kind = kind;
        request.from = 2;
        request.to = 1;
        request.term = 3;
        request.index = theirs.size();
        request.log_term = theirs.empty() ? 0 : theirs.back();

        raft.Step(request);
        Output output = raft.TakeOutput();
        if (output.append.has_value()) {
          raft.OnDurable(output.append->seq);
          output = raft.TakeOutput();
        }

        const uint64_t my_term = mine.empty() ? 0 : mine.back();
        const bool up_to_date =
            request.log_term > my_term || (request.log_term == my_term && theirs.size() >= mine.size());
        ASSERT_EQ(output.messages.size(), 1u);
        EXPECT_EQ(output.messages[0].reject, !up_to_date);
      }
    }
  }
}

// Ticks until a leader has committed in its term. A disk writes together what waits for it, in so many ticks; the
// nodes beyond those given have fast ones.
int TicksToElect(uint64_t seed, size_t voters, const std::vector<int>& write_ticks) {
  Cluster cluster({.seed = seed, .voters = voters});
  cluster.hold_writes = true;
  struct Write {
    size_t count = 0;
    int end = 0;
  };
  std::vector<Write> under_way(voters + 1);
  for (int tick = 0; tick < 2000; ++tick) {
    cluster.Run(1);
    for (NodeId id = 1; id <= voters; ++id) {
      const int needs = id <= write_ticks.size() ? write_ticks[id - 1] : 0;
      Write& write = under_way[id];
      if (write.count != 0 && tick >= write.end) {
        for (; write.count > 0; --write.count) cluster.CompleteWrite(id);
      }
      if (write.count == 0) write = {cluster.writes_waiting(id), tick + needs};
      if (needs == 0) {
        for (write.count = 0; cluster.CompleteWrite(id);) {
        }
      }
    }
    cluster.Settle();
    if (const NodeId leader = cluster.Leader(); leader != 0 && cluster.raft(leader).committed_in_term())
      return tick;
  }
  return 2000;
}

// The time-out is 10 to 20 ticks. An election needs three writes in a row: of the candidate, of its voters, and of
// the first entry.
TEST(RaftElection, DisksSlowerThanTheTimeoutElectALeader) {
  for (uint64_t seed = 1; seed <= ScaleToTier(50U); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    for (size_t voters : {2, 3, 5}) {
      EXPECT_LE(TicksToElect(seed, voters, std::vector<int>(voters, 12)), 100);
      EXPECT_LE(TicksToElect(seed, voters, std::vector<int>(voters, 30)), 200);
    }
    EXPECT_LE(TicksToElect(seed, 3, {30, 30}), 200);  // The candidate's own may be fast.
    EXPECT_LE(TicksToElect(seed, 5, {30, 30, 30}), 400);
  }
}

// One of three is down, and each of the others has voted for itself: another term is needed. By then the disks are as
// fast as ever.
TEST(RaftElection, DisksThatHungForLongDoNotKeepALeaderAwayAsLongAgain) {
  constexpr int kHungTicks = 600;
  for (uint64_t seed = 1; seed <= ScaleToTier(20U); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    Cluster cluster({.seed = seed, .voters = 3});
    cluster.hold_writes = true;
    cluster.Run(kHungTicks);
    for (NodeId id = 1; id <= 3; ++id) {
      if (cluster.raft(id).role() != Role::kCandidate) cluster.Isolate(id);
    }
    cluster.hold_writes = false;

    EXPECT_NE(cluster.RunUntilLeader(60), 0u);
    EXPECT_FALSE(cluster.failed());
  }
}

TEST(RaftElection, TimeoutsAreBetweenOneAndTwoIntervals) {
  std::set<int> seen;
  for (uint64_t seed = 1; seed <= 300; ++seed) {
    Options options;
    options.id = 1;
    options.random_seed = seed;
    InitialState state;
    state.configuration.voters = {1, 2};
    Raft raft(options, std::move(state));
    int ticks = 0;
    while (raft.role() == Role::kFollower) {
      raft.Tick();
      ASSERT_LE(++ticks, 20);
    }
    seen.insert(ticks);
  }
  EXPECT_EQ(seen.size(), 10u);
  EXPECT_EQ(*seen.begin(), 10);
  EXPECT_EQ(*seen.rbegin(), 19);
}

// Dissertation 9.6: a node that was cut off does not disturb the others when it comes back.
TEST(RaftPreVote, ReturningNodeDoesNotDisturb) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  const uint64_t term = cluster.raft(leader).term();
  const NodeId other = leader % 3 + 1;
  cluster.Isolate(other);
  cluster.Run(100);
  EXPECT_EQ(cluster.raft(other).role(), Role::kPreCandidate);
  EXPECT_EQ(cluster.raft(other).term(), term);

  cluster.Reconnect(other);
  cluster.Run(5);

  EXPECT_EQ(cluster.Leader(), leader);
  EXPECT_EQ(cluster.raft(leader).term(), term);
  EXPECT_EQ(cluster.raft(other).leader(), leader);
}

// Dissertation 4.2.3: votes are refused while a leader is heard, whatever their term.
TEST(RaftPreVote, VotesAreIgnoredWhileTheLeaderIsHeard) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  const uint64_t term = cluster.raft(leader).term();
  for (MessageKind kind : {MessageKind::kVote, MessageKind::kPreVote}) {
    for (NodeId id = 1; id <= 3; ++id) {
      Message request;
      request.kind = kind;
      request.from = id % 3 + 1;
      request.to = id;
      request.term = term + 10;
      request.index = 100;
      request.log_term = term;
      cluster.Inject(request);
      EXPECT_EQ(cluster.raft(id).term(), term);
    }
  }
  EXPECT_EQ(cluster.Leader(), leader);
}

// Two nodes lose the leader at the same moment: they must not split the vote.
TEST(RaftPreVote, FastFailoverWhenTheConnectionIsLost) {
  for (uint64_t seed = 1; seed <= 200; ++seed) {
    Cluster cluster({.seed = seed, .voters = 3});
    const NodeId first = cluster.RunUntilLeader();
    cluster.Run(3);
    cluster.Crash(first);
    for (NodeId id = 1; id <= 3; ++id) {
      if (id != first) cluster.Do(id, [&](Raft& raft) { raft.OnPeerDown(first); });
    }
    cluster.Settle();
    ASSERT_NE(cluster.Leader(), 0u) << "seed " << seed;
  }
}

// Whoever notices first is not answered, and whoever has less is refused: each cost a tick.
TEST(RaftPreVote, FailoverAmongThreeWaitsForNoTick) {
  for (int way = 0; way < 6; ++way) {
    Cluster cluster({.voters = 3});
    const NodeId old = cluster.RunUntilLeader();
    const NodeId others[] = {old % 3 + 1, (old + 1) % 3 + 1};
    cluster.Run(3);
    if (way / 2 < 2) cluster.Block(old, others[way / 2]);
    cluster.Propose(old, "one of them may lack this");
    cluster.Settle();
    cluster.Crash(old);

    for (const NodeId id : {others[way % 2], others[1 - way % 2]}) {
      cluster.Do(id, [&](Raft& raft) { raft.OnPeerDown(old); });
      cluster.Settle();
    }

    EXPECT_NE(cluster.Leader(), 0u) << "way " << way;
  }
}

// One of the two notices later: the PreVote, refused at first, is asked again.
TEST(RaftPreVote, FastFailoverWhenOneNoticesLater) {
  for (uint64_t seed = 1; seed <= 200; ++seed) {
    Cluster cluster({.seed = seed, .voters = 3});
    const NodeId first = cluster.RunUntilLeader();
    cluster.Run(3);
    cluster.Crash(first);
    const NodeId second = first % 3 + 1;
    const NodeId third = second % 3 + 1;
    cluster.Do(second, [&](Raft& raft) { raft.OnPeerDown(first); });
    cluster.Run(2);
    EXPECT_EQ(cluster.Leader(), 0u);
    cluster.Do(third, [&](Raft& raft) { raft.OnPeerDown(first); });
    cluster.Settle();
    cluster.Run(4);
    ASSERT_NE(cluster.Leader(), 0u) << "seed " << seed;
  }
}

// Its connections are still there. Who stands first may have to ask again, until the other has noticed too.
TEST(RaftPreVote, FrozenLeaderIsReplacedWithinTicks) {
  for (uint64_t seed = 1; seed <= 100; ++seed) {
    Cluster cluster({.seed = seed, .voters = 3});
    const NodeId frozen = cluster.RunUntilLeader();
    const NodeId second = frozen % 3 + 1;
    const NodeId third = second % 3 + 1;
    cluster.Run(3);
    cluster.Isolate(frozen);
    cluster.Do(second, [&](Raft& raft) { raft.OnPeerSilent(frozen); });
    cluster.Run(1);
    EXPECT_EQ(cluster.raft(second).leader(), frozen) << "one heartbeat may be late";
    cluster.Run(1);
    cluster.Do(third, [&](Raft& raft) { raft.OnPeerSilent(frozen); });
    cluster.Settle();
    cluster.Run(1);
    const NodeId leader = cluster.Leader();
    ASSERT_TRUE(leader == second || leader == third) << "seed " << seed;
  }
}

TEST(RaftPreVote, TheLimitForASilentLeaderFollowsTheElectionTimeout) {
  InitialState state;
  state.configuration.voters = {1, 2, 3};
  Raft raft({.id = 1, .election_ticks = 100}, std::move(state));
  raft.Step({.kind = MessageKind::kHeartbeat, .from = 2, .to = 1, .term = 1});
  raft.OnPeerSilent(2);

  for (int tick = 0; tick < 24; ++tick) raft.Tick();
  raft.OnPeerDown(2);  // The transport has given up the silent connection.
  EXPECT_EQ(raft.leader(), 2u);

  raft.Tick();
  EXPECT_EQ(raft.role(), Role::kPreCandidate);
}

// Its core is busy, or one of the others hears nothing of it.
TEST(RaftPreVote, LeaderThatIsSilentForOneOnlyStays) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  const uint64_t term = cluster.raft(leader).term();
  const NodeId deaf = leader % 3 + 1;
  cluster.Run(2);
  cluster.Block(leader, deaf);
  cluster.Do(deaf, [&](Raft& raft) { raft.OnPeerSilent(leader); });
  cluster.Run(8);
  EXPECT_EQ(cluster.raft(deaf).role(), Role::kPreCandidate);
  cluster.Unblock(leader, deaf);
  cluster.Run(2);

  EXPECT_EQ(cluster.Leader(), leader);
  EXPECT_EQ(cluster.raft(leader).term(), term);
  EXPECT_EQ(cluster.raft(deaf).leader(), leader);
}

// Only the connection was lost, the leader is alive: the others' lease keeps it.
TEST(RaftPreVote, LostConnectionAloneDoesNotDepose) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  const uint64_t term = cluster.raft(leader).term();
  cluster.Run(2);

  cluster.Do(leader % 3 + 1, [&](Raft& raft) { raft.OnPeerDown(leader); });
  cluster.Run(20);

  EXPECT_EQ(cluster.Leader(), leader);
  EXPECT_EQ(cluster.raft(leader).term(), term);
}

// Dissertation 6.2.
TEST(RaftCheckQuorum, LeaderWithoutQuorumStepsDown) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Isolate(leader);

  cluster.Run(10);  // In the interval that has begun, the others may have been heard.
  cluster.Run(10);

  EXPECT_NE(cluster.raft(leader).role(), Role::kLeader);
  EXPECT_EQ(cluster.Propose(leader, "x"), 0u);
}

TEST(RaftCheckQuorum, LeaderWithQuorumStays) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Crash(leader % 3 + 1);

  cluster.Run(100);

  EXPECT_EQ(cluster.Leader(), leader);
}

// A leader that looked just after its check of the quorum found nobody to hand over to.
TEST(RaftCheckQuorum, PeersThatAnswerAreActiveAtEachTick) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Run(2);
  for (int tick = 0; tick < 25; ++tick) {
    cluster.Do(leader, [](Raft& raft) {
      raft.Tick();
      for (const PeerProgress& peer : raft.progress()) EXPECT_TRUE(peer.recently_active);
    });
    cluster.Settle();
  }
  ASSERT_EQ(cluster.Leader(), leader);

  const NodeId gone = leader % 3 + 1;
  cluster.Crash(gone);
  cluster.Run(20);
  for (const PeerProgress& peer : cluster.raft(leader).progress()) {
    EXPECT_EQ(peer.recently_active, peer.id != gone);
  }
}

// A voter was added in the second after another one had died, and nothing was written any more.
TEST(RaftCheckQuorum, PeerWhoseConnectionIsLostIsNotActive) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Run(2);
  const auto active = [&] {
    size_t count = 0;
    for (const PeerProgress& peer : cluster.raft(leader).progress()) count += peer.recently_active;
    return count;
  };
  cluster.Do(leader, [&](Raft& raft) { raft.OnPeerDown(leader % 3 + 1); });
  EXPECT_EQ(active(), 1u);
  cluster.Do(leader, [&](Raft& raft) { raft.OnPeerSilent((leader + 1) % 3 + 1); });
  EXPECT_EQ(active(), 0u);

  cluster.Run(1);

  EXPECT_EQ(active(), 2u);
  EXPECT_EQ(cluster.Leader(), leader);
}

// Dissertation 3.10.
TEST(RaftTransfer, HandsOverWithoutAnElectionTimeout) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  const NodeId target = leader % 3 + 1;

  cluster.Do(leader, [&](Raft& raft) { raft.TransferLeadership(target); });
  cluster.Settle();

  EXPECT_EQ(cluster.Leader(), target);
  EXPECT_EQ(cluster.raft(leader).role(), Role::kFollower);
}

TEST(RaftTransfer, WaitsUntilTheTargetHasTheLog) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  const NodeId target = leader % 3 + 1;
  cluster.Isolate(target);
  cluster.Propose(leader, "x");
  cluster.Settle();
  cluster.Do(leader, [&](Raft& raft) { raft.TransferLeadership(target); });
  cluster.Settle();
  EXPECT_TRUE(cluster.raft(leader).transferring());
  EXPECT_EQ(cluster.Propose(leader, "y"), 0u);  // No proposals meanwhile.

  cluster.Reconnect(target);
  cluster.Run(3);

  EXPECT_EQ(cluster.Leader(), target);
  EXPECT_EQ(cluster.raft(target).TermAt(2), cluster.raft(leader).TermAt(2));
}

TEST(RaftTransfer, IsGivenUpAfterAnElectionTimeout) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  const NodeId target = leader % 3 + 1;
  cluster.Crash(target);
  cluster.Do(leader, [&](Raft& raft) { raft.TransferLeadership(target); });
  cluster.Run(9);
  EXPECT_TRUE(cluster.raft(leader).transferring());

  cluster.Run(1);

  EXPECT_FALSE(cluster.raft(leader).transferring());
  EXPECT_EQ(cluster.Leader(), leader);
  EXPECT_NE(cluster.Propose(leader, "y"), 0u);
}

TEST(RaftTransfer, OnlyToVoters) {
  Cluster cluster({.voters = 3});
  const NodeId leader = cluster.RunUntilLeader();
  cluster.Do(leader, [&](Raft& raft) {
    raft.TransferLeadership(leader);
    EXPECT_FALSE(raft.transferring());
    raft.TransferLeadership(9);
    EXPECT_FALSE(raft.transferring());
  });
}

}  // namespace
}  // namespace keyway::raft
