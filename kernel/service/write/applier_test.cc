// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/write/applier.h"

#include <gtest/gtest.h>

#include <deque>
#include <string>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

class ApplierTest : public testing::Test {
 protected:
  ApplierTest() { member_.Lead(); }
  void Put(std::string_view key) {
    AskedPut put(key);
    member_.service.Submit(put.get());
    member_.Run();
    KW_CHECK(put.is_ok());
  }
  void Commit() {
    member_.service.proposals.Flush();
    member_.Drain();
    member_.lanes.Run();
  }

  ServingMember member_;
};

TEST_F(ApplierTest, CountsAPutBeforeItIsAnswered) {
  struct Seen {
    const CoreMetrics* metrics;
    uint64_t puts = 0, put_bytes = 0;
  } seen{&member_.self.metrics};
  AskedPut put("key");
  put.get()->ctx = &seen;
  put.get()->done = [](kw_request* request, int32_t, const kw_error*, kw_reply* reply) {
    auto* const out = static_cast<Seen*>(request->ctx);
    out->puts = *out->metrics->puts;
    out->put_bytes = *out->metrics->put_bytes;
    if (reply != nullptr) reply->release(reply);
  };

  member_.service.Submit(put.get());
  member_.Run();

  EXPECT_EQ(seen.puts, 1u);
  EXPECT_GT(seen.put_bytes, 0u);
}

TEST_F(ApplierTest, ReadsThePreviousValuesOfManyProposalsAtOnce) {
  constexpr int kKeys = 100;
  std::vector<std::string> keys;
  for (int i = 0; i < kKeys; ++i) member_.Put(keys.emplace_back("k" + std::to_string(i)), "old");
  member_.engine.Write(std::exchange(member_.state.changes, {}), [] {});
  member_.lanes.Run();
  ServingMember cold;
  cold.store.tables[kTableRevisions] = member_.store.tables[kTableRevisions];
  for (const auto& [key, value] : cold.store.tables[kTableRevisions]) {
    ASSERT_TRUE(cold.state.Restore(kTableRevisions, key, value, &cold.state.members, &cold.state.users));
  }
  cold.state.mvcc->FinishRestore(member_.state.mvcc->revision(), 0, true);
  cold.Lead();
  std::deque<AskedPut> puts;
  for (const std::string& key : keys) {
    puts.emplace_back(key).op.flags = KW_PUT_PREV_KV;
    cold.service.Submit(puts.back().get());
  }

  int turns = 0;
  while (cold.Turn()) ++turns;

  EXPECT_LT(turns, 10);
  for (int i = 0; i < kKeys; ++i) {
    ASSERT_TRUE(puts[i].is_ok());
    mvcc::RecordFields previous;
    ASSERT_TRUE(mvcc::DecodeRecord(ToView(puts[i].reply->results[0].records[0]), &previous));
    EXPECT_EQ(previous.key, keys[i]);
    EXPECT_EQ(previous.value, "old");
  }
}

TEST(Applier, AResponseAboveItsBoundIsRefusedInAdvanceIfThatIsCertain) {
  CoreConfig config;
  config.steps.write_reply_bytes_max = 15'000;
  ServingMember member({1}, 1, config);
  member.Lead();
  for (const char* key : {"a", "b", "c", "d"}) {
    const std::string value(6000, 'v');
    AskedPut put(key, value);
    member.service.Submit(put.get());
    member.Run();
  }
  const kw_cmp always{.key = ToSlice("absent"), .target = KW_CMP_VERSION, .relation = KW_CMP_EQUAL};
  const auto remove = [&](std::string_view end, size_t compares) {
    const kw_op op{.kind = KW_OP_DELETE, .flags = KW_DELETE_PREV_KV, .key = ToSlice("a"), .end = ToSlice(end)};
    Asked<kw_txn_request> asked(KW_REQ_TXN);
    asked.request.txn = {.cmps = &always, .then_ops = &op, .cmp_count = compares, .then_count = 1};
    member.service.Submit(asked.get());
    member.Run();
    EXPECT_EQ(asked.outcome.code, KW_RESOURCE_EXHAUSTED);
    return asked.text;
  };

  EXPECT_TRUE(remove("d", 0).starts_with("nothing was deleted"));
  member.self.memory.is_short = true;
  EXPECT_TRUE(remove("c", 0).starts_with("nothing was deleted"));
  EXPECT_EQ(member.state.mvcc->key_count(), 4U);

  member.self.memory.is_short = false;
  EXPECT_TRUE(remove("d", 1).starts_with("the transaction was applied, and the store is at revision 6"));
  EXPECT_EQ(member.state.mvcc->key_count(), 1U);
}

TEST_F(ApplierTest, GoesOnInTheNextTurn) {
  for (int i = 0; i < 5; ++i) Put("k" + std::to_string(i));
  Asked<kw_txn_request> remove(KW_REQ_TXN);
  const kw_op op{.kind = KW_OP_DELETE, .key = ToSlice("k"), .end = ToSlice("l")};
  remove.request.txn = {.then_ops = &op, .then_count = 1};
  member_.service.Submit(remove.get());
  Commit();

  member_.service.applier.BeginTurn(2);
  member_.service.applier.Run();
  EXPECT_EQ(remove.answers, 0);
  EXPECT_TRUE(member_.service.applier.is_within_entry());
  EXPECT_TRUE(member_.service.applier.is_due());
  EXPECT_TRUE(member_.state.is_changing);
  member_.Run();

  ASSERT_TRUE(remove.is_ok());
  EXPECT_EQ(remove.reply->results[0].count, 5);
  EXPECT_FALSE(member_.state.is_changing);
  EXPECT_EQ(member_.state.mvcc->key_count(), 0u);
}

// It cannot know what the others do with an entry that it does not understand.
TEST_F(ApplierTest, EndsTheMemberAtACommandOfAnUnknownVersion) {
  std::string command;
  EncodeCompactProposal({}, 1, &command);
  command[21] = kCommandVersion + 1;

  member_.service.proposals.ProposeAlone(command);
  Commit();
  member_.service.applier.BeginTurn(100);
  member_.service.applier.Run();

  EXPECT_NE(member_.self.failure().find("has command version 5, but"), std::string::npos)
      << member_.self.failure();
}

// Whether the snapshot has what was begun cannot be known.
TEST_F(ApplierTest, GivesUpWhatItHasBegunForASnapshot) {
  Put("a");
  Put("b");
  Asked<kw_txn_request> remove(KW_REQ_TXN);
  const kw_op op{.kind = KW_OP_DELETE, .key = ToSlice("a"), .end = ToSlice("c")};
  remove.request.txn = {.then_ops = &op, .then_count = 1};
  member_.service.Submit(remove.get());
  Commit();
  member_.service.applier.BeginTurn(1);
  member_.service.applier.Run();

  member_.service.GiveUpState();

  EXPECT_EQ(remove.outcome.detail, uint32_t{KW_DETAIL_TIMEOUT_LEADER_FAILED});
  EXPECT_FALSE(member_.service.applier.is_within_entry());
}

}  // namespace
}  // namespace keyway::core
