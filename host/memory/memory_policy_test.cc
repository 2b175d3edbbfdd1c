// SPDX-License-Identifier: Apache-2.0
#include "host/memory/memory_policy.h"

#include <gtest/gtest.h>

#include <string_view>

#include "host/common/memory_budget.h"
#include "kernel/base/bytes.h"

namespace keyway {
namespace {

constexpr uint64_t kTestLimitBytes = 256 << 20;

kw_caller MakeCallerAt(std::string_view address, std::string_view user = {}) {
  kw_caller caller = {};
  caller.kind = user.empty() ? KW_CALLER_ANONYMOUS : KW_CALLER_USER;
  caller.name = ToSlice(user);
  caller.address = ToSlice(address);
  return caller;
}

MemoryLevel ChooseLevelAt(MemoryLevel previous, uint64_t percent, uint64_t key_count = 0) {
  return ChooseMemoryLevel(previous, kTestLimitBytes / 100 * percent + 1000, key_count, kTestLimitBytes);
}

TEST(MemoryPolicyTest, ALevelIsLeftBelowItsThreshold) {
  EXPECT_EQ(ChooseLevelAt(MemoryLevel::kExhausted, 10), MemoryLevel::kPlenty);
  EXPECT_EQ(ChooseLevelAt(MemoryLevel::kPlenty, 84), MemoryLevel::kShort);
  EXPECT_EQ(ChooseLevelAt(MemoryLevel::kCritical, 84), MemoryLevel::kCritical);
  EXPECT_EQ(ChooseLevelAt(MemoryLevel::kCritical, 80), MemoryLevel::kShort);
  EXPECT_EQ(ChooseLevelAt(MemoryLevel::kPlenty, 300), MemoryLevel::kExhausted);
}

TEST(MemoryPolicyTest, MemoryIsReservedForDeletingAllKeys) {
  EXPECT_EQ(ChooseLevelAt(MemoryLevel::kPlenty, 70), MemoryLevel::kHalf);
  EXPECT_EQ(ChooseLevelAt(MemoryLevel::kPlenty, 70, /*key_count=*/2'000'000), MemoryLevel::kCritical);
}

TEST(MemoryPolicyTest, OnlyPutsAndGrantsCanBeRefused) {
  kw_op op = {};
  op.key = ToSlice("key");
  kw_txn inner = {};
  inner.else_ops = &op;
  inner.else_count = 1;
  kw_op nested = {};
  nested.kind = KW_OP_TXN;
  nested.txn = &inner;
  kw_txn_request request = {};
  request.req.kind = KW_REQ_TXN;
  request.req.caller = MakeCallerAt("10.0.0.1:1");
  request.txn.then_ops = &nested;
  request.txn.then_count = 1;

  op.kind = KW_OP_DELETE;
  EXPECT_EQ(EstimateGrowthBytes(request.req), 0U);
  op.kind = KW_OP_PUT;
  EXPECT_GT(EstimateGrowthBytes(request.req), 0U);
  op.key = ToSlice("compact_rev_key");
  EXPECT_EQ(EstimateGrowthBytes(request.req), 0U);
  for (const int kind : {KW_REQ_LEASE_GRANT, KW_REQ_LEASE_REVOKE, KW_REQ_LEASE_KEEP_ALIVE, KW_REQ_COMPACT}) {
    request.req.kind = static_cast<uint16_t>(kind);
    EXPECT_EQ(EstimateGrowthBytes(request.req) != 0, kind == KW_REQ_LEASE_GRANT);
  }
}

TEST(MemoryPolicyTest, TheClientThatAddedMostIsRefused) {
  GrowthLedger ledger(kTestLimitBytes);
  const kw_caller leaker = MakeCallerAt("10.0.0.1:1000"), sibling = MakeCallerAt("10.0.0.1:1001");
  const kw_caller other_user = MakeCallerAt("10.0.0.1:1000", "root"), steady = MakeCallerAt("10.0.0.2:1000");
  for (int i = 0; i < 1000; ++i) {
    ASSERT_TRUE(ledger.Admit(leaker, 100'000, MemoryLevel::kShort));
    ASSERT_TRUE(ledger.Admit(steady, 10'000, MemoryLevel::kShort));
  }

  EXPECT_FALSE(ledger.Admit(leaker, 1, MemoryLevel::kCritical));
  EXPECT_TRUE(ledger.Admit(sibling, 1, MemoryLevel::kCritical));
  EXPECT_FALSE(ledger.Admit(sibling, 1, MemoryLevel::kExhausted));
  EXPECT_TRUE(ledger.Admit(other_user, 1, MemoryLevel::kExhausted));
  EXPECT_TRUE(ledger.Admit(steady, 1, MemoryLevel::kExhausted));
  EXPECT_TRUE(ledger.Admit(leaker, 1, MemoryLevel::kShort));
}

TEST(MemoryPolicyTest, AfterARestartAClientAddsLittleBeforeItIsRefused) {
  GrowthLedger ledger(kTestLimitBytes);
  uint64_t added_bytes = 0;
  while (ledger.Admit(MakeCallerAt("10.0.0.1:1000"), 1000, MemoryLevel::kCritical)) added_bytes += 1000;
  EXPECT_GT(added_bytes, 0U);
  EXPECT_LT(added_bytes, kTestLimitBytes / 100);
}

TEST(MemoryPolicyTest, ALargeMachineGetsTheFullQueues) {
  const MemoryBudget budget = DeriveMemoryBudget(uint64_t{4} << 30);
  EXPECT_EQ(budget.handshake_slots, 16'384U);
  EXPECT_EQ(budget.unapplied_bytes, 256U << 20);
  EXPECT_EQ(budget.unstored_bytes, 64U << 20);
  EXPECT_EQ(budget.recent_changes_bytes, 16U << 20);
}

}  // namespace
}  // namespace keyway
