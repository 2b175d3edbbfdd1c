// SPDX-License-Identifier: Apache-2.0
//
// The way of a request through the whole folder.
#include "kernel/service/service.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <deque>
#include <string>

#include "kernel/service/maintenance/etcd_hash.h"
#include "kernel/service/testing/service_test_util.h"
#include "keyway/cancel.h"

namespace keyway::core {
namespace {

TEST(Service, AnswersAWriteWhenItIsAppliedAndAReadWithIt) {
  ServingMember member;
  member.Lead();
  AskedPut put("k", "v");
  AskedRange range("k");

  member.service.Submit(put.get());
  EXPECT_EQ(put.answers, 0);
  member.Run();
  member.service.Submit(range.get());
  member.Run();

  EXPECT_TRUE(put.is_ok());
  EXPECT_EQ(put.reply->revision, 2);
  EXPECT_TRUE(range.is_ok());
  EXPECT_EQ(range.found(), 1u);
  EXPECT_EQ(member.service.requests.size(), 0u);
}

TEST(Service, ATransactionThatOnlyReadsIsNoCommand) {
  ServingMember member;
  member.Lead();
  const uint64_t last_index = member.raft->last_index();
  const kw_range range{.key = ToSlice("k")};
  const kw_op op{.kind = KW_OP_RANGE, .range = &range};
  Asked<kw_txn_request> txn(KW_REQ_TXN);
  txn.request.txn = {.then_ops = &op, .then_count = 1};

  member.service.Submit(txn.get());
  member.Run();

  EXPECT_TRUE(txn.is_ok());
  EXPECT_EQ(member.raft->last_index(), last_index);
}

// Its plugin would submit it again.
TEST(Service, AWriteIsNeverToldThatItsReplyIsTooLargeForItsRoom) {
  ServingMember member;
  member.Lead();
  for (int i = 0; i < 2500; ++i) member.Put("k" + std::to_string(i));
  const kw_range range{.key = ToSlice("k"), .end = ToSlice("l")};
  const kw_op ops[] = {{.kind = KW_OP_PUT, .key = ToSlice("x")}, {.kind = KW_OP_RANGE, .range = &range}};
  Asked<kw_txn_request> txn(KW_REQ_TXN);
  txn.request.txn = {.then_ops = ops, .then_count = 2};
  txn.request.reply_bytes_max = 100;

  member.service.Submit(txn.get());
  member.Run();

  ASSERT_TRUE(txn.is_ok());
  EXPECT_EQ(txn.reply->results[1].record_count, 2500u);
}

TEST(Service, AWriteWhoseReplyNoMessageHoldsIsToldThatItWasApplied) {
  CoreConfig config;
  config.steps.write_reply_bytes_max = 1000;
  ServingMember member({1}, 1, config);
  member.Lead();
  for (int i = 0; i < 2500; ++i) member.Put("k" + std::to_string(i));
  const int64_t revision = member.state.mvcc->revision();
  const kw_range range{.key = ToSlice("k"), .end = ToSlice("l")};
  const kw_op ops[] = {{.kind = KW_OP_PUT, .key = ToSlice("x")}, {.kind = KW_OP_RANGE, .range = &range}};
  Asked<kw_txn_request> txn(KW_REQ_TXN);
  txn.request.txn = {.then_ops = ops, .then_count = 2};

  member.service.Submit(txn.get());
  member.Run();

  EXPECT_EQ(txn.outcome, (Outcome{KW_RESOURCE_EXHAUSTED, 0}));
  EXPECT_TRUE(txn.text.starts_with("the transaction was applied")) << txn.text;
  EXPECT_EQ(member.state.mvcc->revision(), revision + 1);
}

TEST(Service, AReadThatIsLongerThanTheClientHasRoomForIsGivenUp) {
  ServingMember member;
  member.Lead();
  for (int i = 0; i < 1500; ++i) member.Put("k" + std::to_string(i));
  AskedRange large("k"), small("k1"), of_old_plugin("k");
  for (AskedRange* asked : {&large, &small, &of_old_plugin}) {
    asked->request.range.end = ToSlice("l");
    asked->request.reply_bytes_max = 1000;
  }
  small.request.range.end = {};
  of_old_plugin.get()->size = offsetof(kw_range_request, reply_bytes_max);

  for (AskedRange* asked : {&large, &small, &of_old_plugin}) member.service.Submit(asked->get());
  member.Run();

  EXPECT_EQ(large.outcome.detail, uint32_t{KW_DETAIL_REPLY_TOO_LARGE});
  EXPECT_EQ(small.found(), 1u);
  EXPECT_EQ(of_old_plugin.found(), 1500u);
}

// A transaction that puts "a" and reads all keys, of which there are many.
struct AskedPutWithAllKeys : Asked<kw_txn_request> {
  explicit AskedPutWithAllKeys(ServingMember* member) : Asked(KW_REQ_TXN) {
    for (int i = 0; i < kKeys; ++i) member->Put("k" + std::to_string(i));
    ops[0].kind = KW_OP_PUT;
    ops[0].key = ToSlice("a");
    ops[1].kind = KW_OP_RANGE;
    ops[1].range = &all;
    request.txn.then_ops = ops;
    request.txn.then_count = 2;
  }
  static constexpr int kKeys = 1500;
  const kw_range all{.key = ToSlice("a"), .end = ToSlice("l")};
  kw_op ops[2] = {};
};
// Applies what was submitted, and reads nothing.
void ApplyAll(ServingMember* member) {
  member->service.applier.BeginTurn(1000);
  member->service.proposals.Flush();
  member->Drain();
  member->lanes.Run();
  member->service.applier.Run();
}

TEST(Service, AWriteThatReadsAllKeysDoesNotHoldUpTheWritesOfOthers) {
  ServingMember member;
  member.Lead();
  AskedPutWithAllKeys greedy(&member);
  AskedPut other("b");

  member.service.Submit(greedy.get());
  member.service.Submit(other.get());
  ApplyAll(&member);

  EXPECT_TRUE(other.is_ok());
  EXPECT_EQ(greedy.answers, 0);
  ASSERT_TRUE(member.state.mvcc->ApplyCompact(member.state.mvcc->revision()).ok());
  EXPECT_TRUE(member.service.reads.KeepsHistory());
  member.Run();
  ASSERT_TRUE(greedy.is_ok());
  EXPECT_EQ(greedy.reply->revision, other.reply->revision - 1);
  EXPECT_EQ(greedy.reply->results[1].record_count, size_t{AskedPutWithAllKeys::kKeys + 1});  // Without "b".
  EXPECT_FALSE(member.service.reads.KeepsHistory());
}

// Each member has to visit all keys before it knows what comes next.
TEST(Service, WritesThatCompareAllKeysLetThoseOfOthersThrough) {
  ServingMember member;
  member.Lead();
  for (int i = 0; i < 1500; ++i) member.Put("k" + std::to_string(i));
  const kw_cmp compare{.key = ToSlice("k"), .end = ToSlice("l"), .relation = KW_CMP_GREATER};
  std::deque<AskedPut> greedy;
  for (int i = 0; i < 20; ++i) {
    kw_txn_request& request = greedy.emplace_back("a").request;
    request.txn.cmps = &compare;
    request.txn.cmp_count = 1;
    request.txn_flags = 0;
    member.service.Submit(greedy.back().get());
  }
  const auto answered = [&greedy] {
    return std::count_if(greedy.begin(), greedy.end(), [](const AskedPut& put) { return put.answers != 0; });
  };
  AskedPut other("b");

  member.service.Submit(other.get());
  while (other.answers == 0) ApplyAll(&member);

  EXPECT_LE(answered(), 4);
  member.Run();
  EXPECT_EQ(answered(), 20);
  EXPECT_TRUE(greedy.back().is_ok());
  EXPECT_EQ(greedy.back().reply->succeeded, 1u);
}

// 200 requests of 2 KB, each with 128 compares of a megabyte: no other write for 18 s.
TEST(Service, WritesThatCompareLargeValuesLetThoseOfOthersThrough) {
  ServingMember member;
  member.Lead();
  member.Put("large", std::string(20'000, 'v'));
  const std::vector<kw_cmp> compares(
      100, {.key = ToSlice("large"), .target = KW_CMP_VALUE, .relation = KW_CMP_NOT_EQUAL});
  std::deque<AskedPut> greedy;
  for (int i = 0; i < 20; ++i) {
    kw_txn_request& request = greedy.emplace_back("a").request;
    request.txn.cmps = compares.data();
    request.txn.cmp_count = compares.size();
    request.txn_flags = 0;
    member.service.Submit(greedy.back().get());
  }
  AskedPut other("b"), update("large");
  update.op.flags = KW_PUT_PREV_KV;

  member.service.Submit(other.get());
  member.service.Submit(update.get());
  member.Run();

  ASSERT_TRUE(other.is_ok() && update.is_ok());
  EXPECT_LE(other.reply->revision, greedy[2].reply->revision);
  EXPECT_LE(update.reply->revision, greedy[2].reply->revision);
  EXPECT_TRUE(greedy.back().is_ok());
}

// All that had room in the window became one entry, which no other member took.
TEST(Service, WritesThatHaveWaitedForTheirRecordsFitAnEntry) {
  ServingMember member;
  member.Lead();
  const std::string value(100'000, 'v');
  member.Put("large", value);
  std::deque<AskedPut> puts;
  for (int i = 0; i < 200; ++i) {
    puts.emplace_back("large", value).op.flags = KW_PUT_PREV_KV;
    member.service.Submit(puts.back().get());
  }

  while (member.service.intake.size() != 0) member.service.BeginTurn(1000);
  for (int turn = 0; turn < 1000 && puts.back().answers == 0; ++turn, ApplyAll(&member)) {
    member.service.proposals.BeginTurn(SIZE_MAX);
    member.service.proposals.Flush();
    for (uint64_t index = member.raft->applied_index() + 1; index <= member.raft->last_index(); ++index) {
      ASSERT_LE(member.raft->EntryAt(index).data.size(), kEntryBytesMax);
    }
  }

  EXPECT_TRUE(puts.back().is_ok());
}

// The transaction that takes a lock waited for 12 s.
TEST(Service, AWriteThatReadsOneRecordDoesNotWaitForThoseThatReadAll) {
  ServingMember member;
  member.Lead();
  AskedPutWithAllKeys first(&member), second(&member), third(&member), lock(&member);
  const kw_range oldest{.key = ToSlice("a"), .end = ToSlice("l"), .limit = 1};
  lock.ops[1].range = &oldest;

  for (AskedPutWithAllKeys* asked : {&first, &second, &third, &lock}) member.service.Submit(asked->get());
  ApplyAll(&member);
  for (int i = 0; i < 100 && lock.answers == 0; ++i) member.service.reads.Run(100);

  EXPECT_TRUE(lock.is_ok());
  EXPECT_EQ(third.answers, 0);
  member.Run();
  EXPECT_TRUE(third.is_ok());
}

TEST(Service, AWriteIsNotDoneTwiceWhenASnapshotReplacesWhatItReads) {
  ServingMember member;
  member.Lead();
  AskedPutWithAllKeys greedy(&member), second(&member);
  member.service.Submit(greedy.get());
  member.service.Submit(second.get());
  ApplyAll(&member);
  member.service.reads.Run(100);

  member.service.GiveUpState();
  member.Run();

  for (const AskedPutWithAllKeys* asked : {&greedy, &second}) {
    EXPECT_EQ(asked->answers, 1);
    EXPECT_EQ(asked->outcome.detail, uint32_t{KW_DETAIL_TIMEOUT_LEADER_FAILED});
  }
}

TEST(Service, WhatIsReadForAClientThatHasLeftEndsWithItsSlice) {
  ServingMember member;
  member.Lead();
  AskedPutWithAllKeys txn(&member);
  AskedRange range("a");
  range.request.range.end = ToSlice("l");
  range.request.req.flags = KW_REQ_SERIALIZABLE;
  member.service.Submit(txn.get());
  member.service.Submit(range.get());
  ApplyAll(&member);
  member.service.reads.Run(100);
  EXPECT_EQ(txn.answers + range.answers, 0);

  kw_cancel(txn.get());
  kw_cancel(range.get());
  member.service.reads.Run(100);

  EXPECT_EQ(txn.answers, 1);
  EXPECT_EQ(range.answers, 1);
  EXPECT_EQ(txn.outcome.code, KW_DEADLINE_EXCEEDED);
  EXPECT_EQ(range.outcome.code, KW_DEADLINE_EXCEEDED);
  member.Run();
  EXPECT_EQ(member.service.requests.size(), 0u);
}

TEST(Service, AnUpdateOfAMemberThatIsNotThereSaysSoWhateverItsUrls) {
  ServingMember member;
  member.Lead();
  const kw_slice bad_url = ToSlice("bad");
  Asked<kw_member_request> update(KW_REQ_MEMBER_UPDATE);
  update.request.id = 12345;
  update.request.peer_urls = &bad_url;
  update.request.peer_url_count = 1;

  member.service.Submit(update.get());
  member.Run();

  EXPECT_EQ(update.outcome.detail, uint32_t{KW_DETAIL_MEMBER_NOT_FOUND});
}

// What they ask for may be known without any other member.
TEST(Service, WithoutALeaderItAnswersWhatThisMemberHas) {
  ServingMember member({1, 2});
  member.Put("k");
  AskedRange stale("k"), latest("k");
  stale.request.req.flags = KW_REQ_SERIALIZABLE;
  Asked<kw_request> status(KW_REQ_STATUS);

  for (kw_request* request : {stale.get(), latest.get(), status.get()}) member.service.Submit(request);
  member.Run();

  EXPECT_EQ(stale.found(), 1u);
  EXPECT_TRUE(status.is_ok());
  EXPECT_EQ(latest.answers, 0);
  member.Pass(60'000);
  member.service.Tick();
  EXPECT_EQ(latest.outcome.detail, uint32_t{KW_DETAIL_TIMEOUT});
}

// Clients of etcd saw that it was another server: all had the same text.
TEST(Service, WithoutALeaderEachKindSaysWhatEtcdSays) {
  ServingMember member({1, 2});
  member.Follow(5);
  AskedPut early("k"), put("k");
  AskedRange range("k");
  Asked<kw_lease_request> grant(KW_REQ_LEASE_GRANT), renew(KW_REQ_LEASE_KEEP_ALIVE);
  Asked<kw_request> users(KW_REQ_AUTH_STATUS);
  Asked<kw_member_request> add(KW_REQ_MEMBER_ADD);
  const kw_slice url = ToSlice("http://new:1");
  add.request.peer_urls = &url;
  add.request.peer_url_count = 1;

  member.service.Submit(early.get());
  member.Run();
  member.Pass(1000);
  member.LoseLeader();
  member.Pass(3000);
  for (kw_request* request : {put.get(), range.get(), grant.get(), renew.get(), users.get(), add.get()}) {
    member.service.Submit(request);
  }
  member.Run();
  EXPECT_EQ(add.outcome.detail, uint32_t{KW_DETAIL_UNHEALTHY_CLUSTER});
  member.Pass(7100);
  member.service.Tick();

  EXPECT_EQ(early.outcome.detail, uint32_t{KW_DETAIL_TIMEOUT});  // Somebody may have it.
  for (const Outcome& outcome : {put.outcome, grant.outcome, users.outcome}) EXPECT_EQ(outcome, kLeft);
  EXPECT_EQ(put.text, "context deadline exceeded");
  EXPECT_EQ(range.outcome.detail, uint32_t{KW_DETAIL_TIMEOUT});
  EXPECT_EQ(renew.outcome.detail, uint32_t{KW_DETAIL_NO_LEADER});
  EXPECT_EQ(member.service.proposals.size(), 0u);
}

TEST(Service, ATimeOutSaysWhetherTheLeaderHasFailed) {
  ServingMember member({1, 2});
  for (const bool is_lost : {true, false}) {
    member.Pass(10'000);
    AskedPut put("k");
    member.service.Submit(put.get());
    member.Run();
    member.Pass(1000);
    if (is_lost) member.Follow(5);
    member.Pass(5900);
    member.service.Tick();
    EXPECT_EQ(put.answers, 0);
    member.Pass(200);
    member.service.Tick();
    EXPECT_EQ(put.outcome.detail, uint32_t{is_lost ? KW_DETAIL_TIMEOUT_LEADER_FAILED : KW_DETAIL_TIMEOUT});
    EXPECT_EQ(member.service.proposals.size(), 0u);
  }
}

// A member that had lost its majority ended as if a plugin had broken the contract: its requests waited on.
TEST(Service, ANodeThatEndsDoesNotWaitForALeader) {
  ServingMember member({1, 2});
  AskedPut put("k");
  AskedRange range("k");
  for (kw_request* request : {put.get(), range.get()}) member.service.Submit(request);
  member.Run();

  member.service.Close();
  member.Pass(1100);
  member.service.Tick();

  EXPECT_EQ(put.outcome.detail, uint32_t{KW_DETAIL_STOPPED});
  EXPECT_EQ(range.outcome.detail, uint32_t{KW_DETAIL_STOPPED});
}

TEST(Service, DuringAShutdownOnlyRedirectableClientsAreRefused) {
  ServingMember member;
  member.Lead();
  AskedPut plain("k"), redirectable("k");
  redirectable.get()->flags |= KW_REQ_REDIRECTABLE;

  member.service.Close();
  for (kw_request* request : {plain.get(), redirectable.get()}) member.service.Submit(request);
  member.Run();

  EXPECT_TRUE(plain.is_ok());
  EXPECT_EQ(redirectable.outcome.detail, uint32_t{KW_DETAIL_IMPAIRED});
}

TEST(Service, AReadWaitsUntilItsDeadlineForAMemberThatCatchesUp) {
  ServingMember member({1, 2});
  member.Follow(2);
  member.state.is_partial = true;
  AskedRange range("k");
  range.get()->deadline_ns = member.self.now_ns + 20'000'000'000;
  member.service.Submit(range.get());

  for (const int answers : {0, 0, 1}) {
    member.Pass(7100);
    member.service.Tick();
    EXPECT_EQ(range.answers, answers);
  }
}

TEST(Service, APluginsOwnRequestWaitsForAQuorumOnlyUntilItsDeadline) {
  ServingMember member({1, 2});
  Asked<kw_request> members(KW_REQ_MEMBER_LIST);
  members.get()->caller = {.kind = KW_CALLER_INTERNAL};
  members.get()->deadline_ns = member.self.now_ns + 2'000'000'000;
  member.service.Submit(members.get());
  member.Run();

  for (const int answers : {0, 1}) {
    member.Pass(1100);
    member.service.Tick();
    EXPECT_EQ(members.answers, answers);
  }
  EXPECT_EQ(members.outcome.code, KW_DEADLINE_EXCEEDED);
}

TEST(Service, RefusesWhatItCannotTake) {
  ServingMember member;
  member.Lead();
  AskedRange nobody("k"), late("k"), unknown("k"), no_key("");
  nobody.get()->caller = {};
  late.get()->deadline_ns = 1;
  unknown.get()->kind = KW_REQ_END;

  for (AskedRange* asked : {&nobody, &late, &unknown, &no_key}) member.service.Submit(asked->get());

  EXPECT_EQ(nobody.outcome.code, KW_INVALID_ARGUMENT);
  EXPECT_EQ(late.outcome.code, KW_DEADLINE_EXCEEDED);
  EXPECT_EQ(unknown.outcome.code, KW_UNIMPLEMENTED);
  EXPECT_EQ(no_key.outcome.detail, uint32_t{KW_DETAIL_EMPTY_KEY});
}

TEST(Service, WhatWaitsForASnapshotIsAnsweredFromTheNewState) {
  ServingMember member;
  member.Lead();
  AskedRange range("k");
  range.request.req.flags = KW_REQ_SERIALIZABLE;
  member.service.GiveUpState();
  member.state.is_partial = true;

  member.service.Submit(range.get());
  member.service.reads.Run(1000);
  EXPECT_EQ(range.answers, 0);
  member.Put("k");
  member.state.is_partial = false;
  member.Run();

  EXPECT_EQ(range.found(), 1u);
}

TEST(Service, ACompactionThatIsToBePhysicalWaitsForTheEngine) {
  ServingMember member;
  member.Lead();
  for (int i = 0; i < 3; ++i) {
    AskedPut put("k");
    member.service.Submit(put.get());
    member.Run();
  }
  Asked<kw_compact_request> compact(KW_REQ_COMPACT);
  compact.request.revision = 3;
  compact.get()->flags = KW_REQ_PHYSICAL;

  member.service.Submit(compact.get());
  member.Run();
  EXPECT_EQ(compact.answers, 0);
  EXPECT_TRUE(member.service.wants_store());
  while (compact.answers == 0 && member.compaction.Step()) {
  }
  for (int i = 0; i < 5; ++i) {
    member.lanes.Run();
    member.checkpointer.MaybeWrite(true);
  }

  EXPECT_TRUE(compact.is_ok());
  EXPECT_EQ(member.store.tables[kTableRevisions].size(), 2u);
}

// The engine has to have all up to the revision first.
TEST(Service, AHashIsThatOfTheRevisionItNames) {
  ServingMember member;
  member.Lead();
  AskedPut put("k");
  member.service.Submit(put.get());
  member.Run();
  Asked<kw_compact_request> first(KW_REQ_HASH_KV), same(KW_REQ_HASH_KV), later(KW_REQ_HASH_KV);
  same.request.revision = 2;
  later.request.revision = 3;

  for (kw_request* request : {first.get(), same.get(), later.get()}) member.service.Submit(request);
  EXPECT_EQ(later.outcome.detail, uint32_t{KW_DETAIL_FUTURE_REVISION});
  EXPECT_EQ(first.answers, 0);
  member.checkpointer.MaybeWrite(member.service.wants_store());
  member.Run();

  ASSERT_TRUE(first.is_ok());
  ASSERT_TRUE(same.is_ok());
  EXPECT_EQ(first.reply->hash->hash_revision, 2);
  EXPECT_EQ(first.reply->hash->hash, same.reply->hash->hash);
}

TEST(Service, HashesThatFindNoPlaceAreRefused) {
  ServingMember member;
  member.Lead();
  AskedPut put("k");
  member.service.Submit(put.get());
  member.Run();
  std::deque<Asked<kw_compact_request>> hashes;

  for (size_t i = 0; i <= kHashesWaitingMax; ++i)
    member.service.Submit(hashes.emplace_back(KW_REQ_HASH_KV).get());

  EXPECT_EQ(hashes.back().outcome, Failure(KW_DETAIL_TOO_MANY_REQUESTS));
  member.checkpointer.MaybeWrite(member.service.wants_store());
  member.Run();
  EXPECT_TRUE(std::all_of(hashes.begin(), hashes.end() - 1, [](const auto& hash) { return hash.is_ok(); }));
}

TEST(Service, RequestsThatFindNoPlaceAreRefused) {
  ServingMember member;
  member.Lead();
  std::deque<AskedRange> ranges;

  for (size_t i = 0; i <= kRequestsWaitingMax; ++i) member.service.Submit(ranges.emplace_back("k").get());

  EXPECT_EQ(ranges.back().outcome, Failure(KW_DETAIL_TOO_MANY_REQUESTS));
  member.Run();
  EXPECT_TRUE(std::all_of(ranges.begin(), ranges.end() - 1, [](const auto& range) { return range.is_ok(); }));
}

// It was that of the latest revision.
TEST(Service, AHashAtANegativeRevisionIsOfNothingAsInEtcd) {
  ServingMember member;
  member.Lead();
  member.Put("k");
  Asked<kw_compact_request> hash(KW_REQ_HASH_KV);
  hash.request.revision = -5;

  member.service.Submit(hash.get());

  ASSERT_TRUE(hash.is_ok());
  EXPECT_EQ(hash.reply->hash->hash_revision, -5);
  EXPECT_EQ(hash.reply->hash->hash, BeginEtcdHash());
}

TEST(Service, AHashThatNobodyWaitsForEnds) {
  ServingMember member;
  member.Lead();
  AskedPut put("k");
  member.service.Submit(put.get());
  member.Run();
  member.checkpointer.MaybeWrite(true);
  member.Run();
  Asked<kw_compact_request> left(KW_REQ_HASH_KV), other(KW_REQ_HASH_KV);
  member.service.Submit(left.get());   // Is under way at once,
  member.service.Submit(other.get());  // and this one waits for it.

  kw_cancel(left.get());
  member.service.hashes.Step();
  EXPECT_EQ(left.answers, 1);  // Its job may be behind a scrub, and a stop waits for the answer.
  member.Run();

  EXPECT_EQ(left.answers, 1);
  EXPECT_EQ(left.outcome.code, KW_DEADLINE_EXCEEDED);
  EXPECT_TRUE(other.is_ok());
}

TEST(Service, MembersAreChangedByCommands) {
  ServingMember member;
  member.Lead();
  const kw_slice url = ToSlice("http://new:1");
  Asked<kw_member_request> add(KW_REQ_MEMBER_ADD), remove(KW_REQ_MEMBER_REMOVE);
  add.request.peer_urls = &url;
  add.request.peer_url_count = 1;
  add.request.is_learner = 1;
  remove.request.id = 7;

  member.service.Submit(remove.get());
  member.service.Submit(add.get());
  member.Run();

  EXPECT_EQ(remove.outcome.detail, uint32_t{KW_DETAIL_MEMBER_NOT_FOUND});
  ASSERT_TRUE(add.is_ok());
  EXPECT_EQ(add.reply->member_count, 2u);
  EXPECT_NE(member.state.members.Find(add.reply->new_member_id), nullptr);
}

// One that was down for a moment may be again. A learner stops nobody, and was refused as well.
TEST(Service, AVoterIsAddedWhenAllOfThreeAreSteadyAndALearnerWhileOneIsDown) {
  ServingMember member({1, 2, 3});
  for (uint64_t id : {1, 2, 3}) {
    const Member named{.id = id, .name = "started"};
    ASSERT_TRUE(member.state.members.Apply({.kind = ChangeKind::kPublish, .member = named}).ok());
  }
  member.LeadWith(2);
  member.Run();
  const auto hear = [&](uint64_t from) {
    member.raft->Step({.kind = raft::MessageKind::kAppendResponse,
                       .from = from,
                       .to = 1,
                       .term = member.raft->term(),
                       .index = member.raft->last_index()});
    member.Run();
  };
  const auto add = [&](bool is_learner) {
    const kw_slice url = ToSlice(is_learner ? "http://learner:1" : "http://voter:1");
    Asked<kw_member_request> asked(KW_REQ_MEMBER_ADD);
    asked.request.peer_urls = &url;
    asked.request.peer_url_count = 1;
    asked.request.is_learner = is_learner ? 1 : 0;
    member.service.Submit(asked.get());
    member.Run();
    hear(2);
    EXPECT_EQ(asked.answers, 1);
    return asked.outcome.detail;
  };
  for (uint64_t id : {2, 3}) {
    member.peers.OnConnection(id, true);
    hear(id);
  }
  const uint32_t refused = KW_DETAIL_UNHEALTHY_CLUSTER;

  EXPECT_EQ(add(false), refused);
  member.Pass(5000);
  member.peers.OnConnection(3, false);
  member.raft->OnPeerDown(3);
  EXPECT_EQ(add(false), refused);
  hear(3);  // Its last frame comes late: without 2 there would still be no quorum.
  Asked<kw_member_request> removal(KW_REQ_MEMBER_REMOVE);
  removal.request.id = 2;
  member.service.Submit(removal.get());
  member.Run();
  hear(2);
  EXPECT_EQ(removal.outcome.detail, refused);
  EXPECT_EQ(add(true), uint32_t{KW_DETAIL_NONE});
  member.peers.OnConnection(3, true);
  hear(3);
  EXPECT_EQ(add(false), refused);
  member.Pass(5000);
  EXPECT_EQ(add(false), uint32_t{KW_DETAIL_NONE});
}

// Any other refusal would make a reconnecting client give up its watch.
TEST(Service, AWatchIsToldToRetryWhileTheAuditLogIsBehind) {
  struct BackloggedHost : Host {
    bool IsBacklogged() const override { return true; }
  } host;
  uint32_t detail = KW_DETAIL_NONE;
  const kw_watch_sink sink = {&detail, [](void* self, kw_delivery* delivery) {
                                *static_cast<uint32_t*>(self) = delivery->batches[0].detail;
                                delivery->release(delivery);
                              }};
  ServingMember member;
  member.Lead();
  member.self.host = &host;

  member.service.watches.Open(
      1, {.size = sizeof(kw_watch), .caller = {.kind = KW_CALLER_ANONYMOUS}, .key = ToSlice("k"), .sink = &sink});
  member.service.watches.Flush();

  EXPECT_EQ(detail, uint32_t{KW_DETAIL_STOPPED});
}

}  // namespace
}  // namespace keyway::core
