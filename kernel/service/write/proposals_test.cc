// SPDX-License-Identifier: Apache-2.0
//
// Proposals between two members: proposals.h at the one that has the client, forwarded.h at the one that leads.
#include "kernel/service/write/proposals.h"

#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

constexpr uint64_t kTerm = 5;

// Ids of the proposals in frames of this kind.
std::vector<uint64_t> IdsIn(const std::vector<SentFrames::Frame>& frames) {
  std::vector<uint64_t> ids;
  for (const SentFrames::Frame& frame : frames) {
    if (frame.header().kind != FrameKind::kPropose) continue;
    Arena arena;
    Proposal proposal;
    for (ProposalReader reader(frame.body().substr(9)); reader.Next(&arena, &proposal);) {
      ids.push_back(proposal.source.id);
    }
  }
  return ids;
}

std::string Result(uint64_t term, uint64_t id, Outcome outcome) {
  std::string body;
  PutFixed64(&body, term);
  PutFixed64(&body, id);
  PutFixed32(&body, static_cast<uint32_t>(outcome.code));
  PutFixed32(&body, outcome.detail);
  return body;
}

std::string Ids(uint64_t term, const std::vector<uint64_t>& ids) {
  std::string body;
  PutFixed64(&body, term);
  PutFixed32(&body, static_cast<uint32_t>(ids.size()));
  for (uint64_t id : ids) PutFixed64(&body, id);
  return body;
}

// ---- at the member that has the client -------------------------------------------------------------------

class FollowerTest : public testing::Test {
 protected:
  FollowerTest() : member_({1, 2, 3}) { member_.Follow(kTerm); }
  // What goes to the leader now.
  std::vector<uint64_t> Sent() {
    member_.service.proposals.Flush();
    return IdsIn(member_.sent.Take());
  }
  void Submit(AskedPut* put) { member_.service.Submit(put->get()); }

  ServingMember member_;
  AskedPut first_{"a"}, second_{"b"};
};

TEST_F(FollowerTest, SendsAllOfATurnToTheLeaderAtOnce) {
  Submit(&first_);
  Submit(&second_);
  member_.service.proposals.Flush();

  const std::vector<SentFrames::Frame> frames = member_.sent.Take();

  ASSERT_EQ(frames.size(), 1u);
  EXPECT_EQ(frames[0].to, 2u);
  EXPECT_EQ(IdsIn(frames).size(), 2u);
}

TEST_F(FollowerTest, TellsItsClientWhatTheLeaderRefuses) {
  Submit(&first_);
  Submit(&second_);
  const std::vector<uint64_t> ids = Sent();

  member_.Hear(FrameKind::kProposeResult, Result(kTerm, ids[0], Failure(KW_DETAIL_NO_SPACE)));
  member_.Hear(FrameKind::kProposeResult, Result(kTerm, ids[1], Failure(KW_DETAIL_LEADER_CHANGED)));

  EXPECT_EQ(first_.outcome.detail, uint32_t{KW_DETAIL_NO_SPACE});
  EXPECT_EQ(second_.answers, 0);  // That means: not now.
  member_.service.proposals.Retry();
  EXPECT_EQ(Sent(), std::vector<uint64_t>{ids[1]});
}

// The later leader has taken it: a client that is told otherwise would write twice.
TEST_F(FollowerTest, DoesNotBelieveTheLateRefusalOfAnEarlierLeader) {
  Submit(&first_);
  const std::vector<uint64_t> ids = Sent();
  member_.Follow(kTerm + 1);
  member_.service.proposals.OnEntryTerm(kTerm + 1);
  EXPECT_EQ(Sent(), ids);

  member_.Hear(FrameKind::kProposeResult, Result(kTerm, ids[0], Failure(KW_DETAIL_NO_SPACE)));

  EXPECT_EQ(first_.answers, 0);
}

TEST_F(FollowerTest, ProposesOnceMoreWhatTheLeaderHasGivenUp) {
  Submit(&first_);
  const std::vector<uint64_t> ids = Sent();
  member_.Pass(1000);

  member_.service.proposals.Tick();
  const std::vector<SentFrames::Frame> asked = member_.sent.Take();
  ASSERT_EQ(asked.size(), 1u);
  EXPECT_EQ(asked[0].body(), Ids(kTerm, ids));
  member_.Hear(FrameKind::kProposeLost, Ids(kTerm, ids));

  const std::vector<uint64_t> again = Sent();
  ASSERT_EQ(again.size(), 1u);
  EXPECT_NE(again, ids);  // The leader takes the old one no more.
}

TEST_F(FollowerTest, ProposesOnceMoreWhatALaterTermHasPassed) {
  Submit(&first_);
  const std::vector<uint64_t> ids = Sent();

  member_.service.proposals.OnEntryTerm(kTerm);
  EXPECT_TRUE(Sent().empty());
  member_.service.proposals.OnEntryTerm(kTerm + 1);

  EXPECT_EQ(Sent(), ids);
}

// It could have had a write done twice, or a client told that one has failed which is done.
TEST_F(FollowerTest, BelievesNobodyButTheLeaderAboutAProposal) {
  Submit(&first_);
  const uint64_t id = Sent().at(0);

  member_.Hear(FrameKind::kProposeResult, Result(kTerm, id, Failure(KW_DETAIL_NO_SPACE)), 3);
  EXPECT_EQ(first_.answers, 0);
  member_.Hear(FrameKind::kProposeResult, Result(kTerm, id, Failure(KW_DETAIL_NO_SPACE)), 2);
  EXPECT_EQ(first_.answers, 1);
}

// A hundred values of a megabyte were a turn of 74 ms.
TEST_F(FollowerTest, ANewLeaderIsNotSentAllInOneTurn) {
  const std::string value(100 * mvcc::kBytesPerKey, 'v');
  std::deque<AskedPut> puts;
  std::vector<uint64_t> ids, again;
  for (int i = 0; i < 20; ++i) {
    member_.service.BeginTurn(1000);
    Submit(&puts.emplace_back("k", value));
    ids.push_back(Sent().at(0));
  }

  member_.service.proposals.OnEntryTerm(kTerm + 1);

  for (; member_.service.is_due(); member_.service.BeginTurn(1000)) {
    const std::vector<uint64_t> sent = Sent();
    EXPECT_LE(sent.size(), 5u);
    again.insert(again.end(), sent.begin(), sent.end());
  }
  EXPECT_EQ(again, ids);
  member_.service.EndAll();
}

TEST(IdTable, FindsWhatStaysAmongThousandsThatComeAndGo) {
  IdTable<int> table(UINT64_MAX - 10);
  const uint64_t first = table.next_id();
  int* const stays = table.Add();
  *stays = -1;
  for (int i = 0; i < 5000; ++i) {
    const uint64_t id = table.next_id();
    EXPECT_EQ(std::exchange(*table.Add(), 7), 0);
    if (i != 4000) table.Erase(id);
  }
  EXPECT_EQ(table.Find(first), stays);
  for (const uint64_t none : {first - 1, first + 1, table.next_id()}) EXPECT_EQ(table.Find(none), nullptr);

  std::vector<std::pair<uint64_t, int>> seen;
  table.ForEach([&](uint64_t id, const int* item) {
    seen.emplace_back(id, *item);
    table.Erase(id);
  });

  EXPECT_EQ(seen, (std::vector<std::pair<uint64_t, int>>{{first, -1}, {first + 4001, 7}}));
  EXPECT_EQ(table.size(), 0u);
  EXPECT_EQ(table.next_id(), first + 5001);
}

// It may hold the write already.
TEST_F(FollowerTest, DoesNotProposeAgainWhatASnapshotMayHold) {
  Submit(&first_);
  Sent();

  member_.service.proposals.OnInstalled();

  EXPECT_EQ(first_.outcome.detail, uint32_t{KW_DETAIL_TIMEOUT_LEADER_FAILED});
  member_.service.proposals.OnEntryTerm(kTerm + 1);
  EXPECT_TRUE(Sent().empty());
}

// A follower forgets its leader with the connection, and learns of it again only after the next one is up.
TEST(Proposals, ThoseLostWithAConnectionDoNotWaitForASecond) {
  AskedPut put("k");  // The member completes it when it is destroyed.
  ServingMember member({1, 2, 3});
  member.Follow(kTerm);
  member.service.Submit(put.get());
  member.Run();
  const std::vector<uint64_t> ids = IdsIn(member.sent.Take());
  member.raft->OnPeerDown(2);
  ASSERT_EQ(member.raft->leader(), 0u);

  member.raft->Step({.kind = raft::MessageKind::kHeartbeat, .from = 2, .to = 1, .term = kTerm});
  member.service.OnLeader();

  const std::vector<SentFrames::Frame> sent = member.sent.Take();
  ASSERT_EQ(sent.size(), 1u);
  EXPECT_EQ(sent[0].header().kind, FrameKind::kProposeQuery);
  EXPECT_EQ(sent[0].body(), Ids(kTerm, ids));
}

// ---- at the leader ---------------------------------------------------------------------------------------

class LeaderTest : public testing::Test {
 protected:
  LeaderTest() {
    member_.Lead();
    KW_CHECK(member_.state.members
                 .Apply({.kind = ChangeKind::kAddLearner,
                         .member = {.id = 2, .peer_urls = {TestMember::UrlOf(2)}, .is_learner = true}})
                 .ok());
    member_.incarnations.Restore(2, 12);  // Of a member that it does not know it takes new keys only.
  }
  std::string Put(uint64_t id, std::string_view key = "k", uint64_t origin = 2) const {
    const AskedPut put(key);
    std::string proposal;
    EncodeTxnProposal({origin, id, {KW_CALLER_ANONYMOUS, 0, {}}}, put.request.txn, &proposal);
    return proposal;
  }
  void Propose(const std::string& proposals, uint64_t term) {
    std::string body;
    PutFixed64(&body, term);
    body.push_back(0);
    member_.Hear(FrameKind::kPropose, body + proposals);
    member_.Run();
  }
  void Propose(const std::string& proposals) { Propose(proposals, member_.raft->term()); }
  int64_t revision() const { return member_.state.mvcc->revision(); }

  ServingMember member_;
};

TEST_F(LeaderTest, TakesWhatAMemberForwards) {
  Propose(Put(7) + Put(8));

  EXPECT_EQ(revision(), 3);
}

TEST_F(LeaderTest, TakesEachProposalOnce) {
  Propose(Put(7) + Put(7));
  Propose(Put(7));

  EXPECT_EQ(revision(), 2);
}

TEST_F(LeaderTest, TakesNothingOfAnotherTermOrInSomebodysName) {
  Propose(Put(7), member_.raft->term() - 1);
  Propose(Put(7, "k", /*origin=*/1));

  EXPECT_EQ(revision(), 1);
}

TEST_F(LeaderTest, TakesTheOthersIfOneIsRefused) {
  Propose(Put(7) + Put(8, "") + Put(9));

  EXPECT_EQ(revision(), 3);
  const std::vector<SentFrames::Frame> told = member_.sent.Take();
  ASSERT_EQ(told.size(), 1u);
  EXPECT_EQ(told[0].body(), Result(member_.raft->term(), 8, Failure(KW_DETAIL_EMPTY_KEY)));
}

// The member that has asked first may have a smaller store, since it lags.
TEST_F(LeaderTest, RefusesAWriteThatComparesTooMuch) {
  const kw_cmp all{.key = ToSlice("a"), .end = ToSlice("z"), .target = KW_CMP_VALUE};
  const std::vector<kw_cmp> compares(128, all);
  const kw_op put{.kind = KW_OP_PUT, .key = ToSlice("x")};
  const kw_txn txn{.cmps = compares.data(), .else_ops = &put, .cmp_count = compares.size(), .else_count = 1};
  for (char last = 'a'; last < 'j'; ++last) Propose(Put(last, std::string(1 << 20, 'k') + last));
  const int64_t before = revision();
  std::string proposal;
  EncodeTxnProposal({2, 200, {KW_CALLER_ANONYMOUS, 0, {}}}, txn, &proposal);

  Propose(proposal);

  EXPECT_EQ(revision(), before);
  const std::vector<SentFrames::Frame> told = member_.sent.Take();
  ASSERT_EQ(told.size(), 1u);
  EXPECT_EQ(told[0].body(), Result(member_.raft->term(), 200, Failure(KW_DETAIL_TOO_MANY_OPS)));
}

TEST_F(LeaderTest, TakesNothingAnyMoreThatItHasGivenUp) {
  Propose(Put(7));

  member_.Hear(FrameKind::kProposeQuery, Ids(member_.raft->term(), {7, 8}));
  const std::vector<SentFrames::Frame> told = member_.sent.Take();
  Propose(Put(8));

  ASSERT_EQ(told.size(), 1u);
  EXPECT_EQ(told[0].body(), Ids(member_.raft->term(), {8}));
  EXPECT_EQ(revision(), 2);
}

}  // namespace
}  // namespace keyway::core
