// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/lease_requests.h"

#include <gtest/gtest.h>

#include <deque>
#include <string>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

struct AskedLease : Asked<kw_lease_request> {
  AskedLease(uint16_t kind, int64_t id) : Asked(kind) { request.id = id; }
};

std::string Answer(uint64_t query, int64_t ttl_s, int64_t granted_ttl_s) {
  std::string body;
  for (uint64_t number : {query, static_cast<uint64_t>(ttl_s), static_cast<uint64_t>(granted_ttl_s)}) {
    PutFixed64(&body, number);
  }
  return body;
}

// After an election all those of one TTL do.
TEST(Leases, ThoseThatRunOutTogetherAreProposedInSlices) {
  ServingMember member;
  member.Lead();
  for (int64_t id = 1; id <= 2500; ++id)
    ASSERT_TRUE(member.state.ApplyGrant(id, 5, member.self.now_ms()).ok());
  member.Pass(6000);

  member.service.own_proposals.ExpireLeases();
  member.Run();
  EXPECT_EQ(member.state.leases->count(), 2500u - 1024u);
  for (int slice = 0; slice < 2; ++slice) {
    member.service.own_proposals.ExpireMoreLeases();
    member.Run();
  }
  EXPECT_EQ(member.state.leases->count(), 0u);
}

TEST(Leases, OneThatIsGrantedAnewIsNotEndedByTheTimeOfTheOld) {
  ServingMember member;
  member.Lead();
  ASSERT_TRUE(member.state.ApplyGrant(7, 5, member.self.now_ms()).ok());
  member.Pass(6000);
  AskedLease revoke(KW_REQ_LEASE_REVOKE, 7), grant(KW_REQ_LEASE_GRANT, 7);
  grant.request.ttl_s = 60;

  member.service.Submit(revoke.get());
  member.service.Submit(grant.get());
  member.service.own_proposals.ExpireLeases();
  member.Run();

  ASSERT_TRUE(grant.is_ok());
  EXPECT_TRUE(member.state.leases->Exists(7));
}

// A leader whose store was slow, or whose first entry took long, ended leases whose renewals it had not got to.
TEST(Leases, OneWhoseRenewalWaitsDoesNotRunOut) {
  ServingMember member;
  member.Lead();
  for (int64_t id : {7, 8}) ASSERT_TRUE(member.state.ApplyGrant(id, 5, member.self.now_ms()).ok());
  member.Pass(4000);
  AskedLease renewal(KW_REQ_LEASE_KEEP_ALIVE, 7);
  member.service.Submit(renewal.get());
  member.Pass(2000);

  member.service.Tick();
  member.Run();
  member.service.Tick();
  member.Run();

  ASSERT_TRUE(renewal.is_ok());
  EXPECT_EQ(renewal.reply->lease->ttl_s, 5);
  EXPECT_TRUE(member.state.leases->Exists(7));
  EXPECT_FALSE(member.state.leases->Exists(8));
}

TEST(Leases, OneWhoseRenewalWaitsBehindOtherReadsDoesNotRunOut) {
  ServingMember member;
  member.Lead();
  ASSERT_TRUE(member.state.ApplyGrant(7, 5, member.self.now_ms()).ok());
  member.Pass(4000);
  AskedRange other("a");
  AskedLease renewal(KW_REQ_LEASE_KEEP_ALIVE, 7);
  member.service.Submit(other.get());
  member.service.Submit(renewal.get());
  member.Pass(2000);
  member.service.reads.Ask();
  member.Drain();
  member.service.reads.Run(1);
  ASSERT_EQ(other.answers + renewal.answers, 1);

  member.service.Tick();
  member.Run();

  EXPECT_TRUE(renewal.is_ok());
  EXPECT_TRUE(member.state.leases->Exists(7));
}

TEST(LeaseRequests, TheLeaderAnswersItself) {
  ServingMember member;
  member.Lead();
  AskedLease grant(KW_REQ_LEASE_GRANT, 0);
  grant.request.ttl_s = 60;
  member.service.Submit(grant.get());
  member.Run();
  ASSERT_TRUE(grant.is_ok());
  const int64_t id = grant.reply->lease->id;
  AskedLease left(KW_REQ_LEASE_TIME_TO_LIVE, id), renewal(KW_REQ_LEASE_KEEP_ALIVE, id);
  member.Pass(20'000);

  member.service.Submit(left.get());
  member.Run();
  member.service.Submit(renewal.get());
  member.Run();

  ASSERT_TRUE(left.is_ok() && renewal.is_ok());
  EXPECT_EQ(left.reply->lease->ttl_s, 40);
  EXPECT_EQ(renewal.reply->lease->ttl_s, 60);
}

TEST(LeaseRequests, ThousandsOfRenewalsAreNeitherRepeatedNorAnsweredInOneTurn) {
  std::deque<AskedLease> renewals;
  ServingMember follower({1, 2, 3}), leader;
  const size_t per_turn = leader.self.config.steps.requests_per_turn(), count = 2 * per_turn + 5;
  follower.Follow(5);
  leader.Lead();
  for (size_t i = 0; i < count; ++i)
    follower.service.Submit(renewals.emplace_back(KW_REQ_LEASE_KEEP_ALIVE, 7).get());
  for (const auto& frame : follower.sent.Take())
    leader.Hear(FrameKind::kLeaseQuery, std::string(frame.body()));

  follower.service.OnLeader();
  leader.Turn();

  for (ServingMember* member : {&follower, &leader}) {
    EXPECT_EQ(member->sent.Take().size(), per_turn);
    member->Run();
    EXPECT_EQ(member->sent.Take().size(), count - per_turn);
  }
}

TEST(LeaseRequests, NobodyButWhoWasAskedIsBelieved) {
  AskedLease renewal(KW_REQ_LEASE_KEEP_ALIVE, 7);
  ServingMember member({1, 2, 3});
  member.Follow(5);
  member.service.Submit(renewal.get());
  const uint64_t query = Reader(member.sent.Take().at(0).body()).Fixed64();

  member.Hear(FrameKind::kLeaseAnswer, Answer(query, 60, 60), 3);
  EXPECT_EQ(renewal.answers, 0);
  member.Hear(FrameKind::kLeaseAnswer, Answer(query, 60, 60), 2);
  EXPECT_TRUE(renewal.is_ok());
}

// Each was told of every key that went meanwhile.
TEST(LeaseRequests, ThoseWhoWaitForManyKeysGetThoseOfALaterMoment) {
  std::deque<AskedLease> asked;
  std::deque<AskedPut> puts;
  std::deque<std::string> keys;
  ServingMember member;
  member.Lead();
  ASSERT_TRUE(member.state.ApplyGrant(7, 60, member.self.now_ms()).ok());
  for (int i = 0; i < 20'000; ++i) {
    puts.emplace_back(keys.emplace_back(std::to_string(i))).op.lease = 7;
    member.service.Submit(puts.back().get());
  }
  member.Run();
  for (int i = 0; i < 3; ++i) {
    asked.emplace_back(KW_REQ_LEASE_TIME_TO_LIVE, 7).request.lease_flags = KW_LEASE_WITH_KEYS;
    member.service.Submit(asked.back().get());
  }
  for (int i = 0; i < 6; ++i) member.Turn();
  AskedLease revoke(KW_REQ_LEASE_REVOKE, 7);
  member.service.Submit(revoke.get());
  member.Run();

  ASSERT_TRUE(revoke.is_ok() && asked[0].is_ok() && asked[1].is_ok() && asked[2].is_ok());
  EXPECT_EQ(asked[0].reply->lease->key_count, keys.size());
  for (int i : {1, 2}) {
    EXPECT_EQ(asked[i].reply->lease->key_count, 0u);
    EXPECT_EQ(asked[i].reply->lease->ttl_s, -1);
  }
}

TEST(LeaseRequests, OthersAskTheLeaderUntilItAnswers) {
  ServingMember member({1, 2, 3});
  member.Follow(5);
  AskedLease renewal(KW_REQ_LEASE_KEEP_ALIVE, 7);

  member.service.Submit(renewal.get());
  const std::vector<SentFrames::Frame> first = member.sent.Take();
  member.Pass(400);
  member.service.leases.Tick();
  EXPECT_TRUE(member.sent.Take().empty());
  member.Pass(100);
  member.service.leases.Tick();
  const std::vector<SentFrames::Frame> second = member.sent.Take();

  ASSERT_EQ(first.size(), 1u);
  ASSERT_EQ(second.size(), 1u);
  EXPECT_EQ(first[0].body(), second[0].body());
  Reader reader(first[0].body());
  member.Hear(FrameKind::kLeaseAnswer, Answer(reader.Fixed64(), 30, 60));
  ASSERT_TRUE(renewal.is_ok());
  EXPECT_EQ(renewal.reply->lease->ttl_s, 30);
  EXPECT_EQ(renewal.reply->lease->granted_ttl_s, 60);
}

// Its client would hold a lease for renewed that has run out.
TEST(LeaseRequests, AnAnswerToTheMembersFormerLifeIsNotTakenForOneToThis) {
  uint64_t former_query = 0;
  for (const uint64_t life : {1, 2}) {
    AskedLease renewal(KW_REQ_LEASE_KEEP_ALIVE, 7);  // The member completes it when it is destroyed.
    ServingMember member({1, 2, 3}, 1, {.random_seed = life});
    member.Follow(5);
    member.service.Submit(renewal.get());
    const std::vector<SentFrames::Frame> asked = member.sent.Take();
    ASSERT_EQ(asked.size(), 1u);
    if (former_query != 0) member.Hear(FrameKind::kLeaseAnswer, Answer(former_query, 30, 60));
    EXPECT_EQ(renewal.answers, 0);
    former_query = Reader(asked[0].body()).Fixed64();
  }
}

TEST(LeaseRequests, TheLeaderTellsAnotherMember) {
  ServingMember member;
  member.Lead();
  ASSERT_TRUE(member.state.ApplyGrant(7, 60, member.self.now_ms()).ok());
  std::string question;
  PutFixed64(&question, 99);
  question.push_back(1);
  PutFixed64(&question, 7);
  PutCaller({KW_CALLER_USER, 0, ToSlice("alice")}, &question);
  PutFixed64(&question, 0);

  member.Hear(FrameKind::kLeaseQuery, question);
  member.Run();

  const std::vector<SentFrames::Frame> told = member.sent.Take();
  ASSERT_EQ(told.size(), 1u);
  EXPECT_EQ(told[0].body(), Answer(99, 60, 60));
}

// Else a new leader would take what was left before the renewal for what is left.
TEST(LeaseRequests, ARenewalAfterACheckpointWaitsForTheLog) {
  ServingMember member;
  member.Lead();
  ASSERT_TRUE(member.state.ApplyGrant(7, 800, member.self.now_ms()).ok());
  const auto tick = [&] {
    member.service.Tick();
    member.Run();
  };
  member.Pass(500'000);
  tick();
  EXPECT_EQ(member.state.leases->Checkpoint(7), 300);
  AskedLease renewal(KW_REQ_LEASE_KEEP_ALIVE, 7);

  member.service.Submit(renewal.get());
  member.Run();
  EXPECT_EQ(renewal.answers, 0);
  tick();

  ASSERT_TRUE(renewal.is_ok());
  EXPECT_EQ(renewal.reply->lease->ttl_s, 800);
  EXPECT_EQ(member.state.leases->Checkpoint(7), 0);
}

}  // namespace
}  // namespace keyway::core
