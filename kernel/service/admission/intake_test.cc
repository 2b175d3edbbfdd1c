// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/admission/intake.h"

#include <gtest/gtest.h>

#include <deque>
#include <string>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

// Of which a turn of ServingMember takes five.
void FloodWithLargePuts(ServingMember* member, std::deque<AskedPut>* puts) {
  static const std::string value(49 * mvcc::kBytesPerKey, 'v');
  for (int i = 0; i < 50; ++i) member->service.Submit(puts->emplace_back("k", value).get());
}

TEST(Intake, AFloodIsNotTakenInOneTurnAndKeepsItsOrder) {
  ServingMember member;
  member.Lead();
  std::deque<AskedPut> puts;

  FloodWithLargePuts(&member, &puts);
  EXPECT_EQ(member.service.requests.size(), 5u);
  member.service.BeginTurn(1000);
  EXPECT_EQ(member.service.requests.size(), 10u);
  member.Run();

  int64_t revision = 1;
  for (const AskedPut& put : puts) {
    ASSERT_TRUE(put.is_ok());
    EXPECT_EQ(put.reply->revision, ++revision);
  }
}

TEST(Intake, SmallWritesAndReadsPassAFloodOfLargeOnes) {
  ServingMember member;
  member.Lead();
  std::deque<AskedPut> puts;
  AskedPut small("other");
  AskedRange range("other");

  FloodWithLargePuts(&member, &puts);
  member.service.Submit(small.get());
  member.service.Submit(range.get());
  EXPECT_EQ(member.service.requests.size(), 7u);
  member.Run();

  ASSERT_TRUE(small.is_ok());
  EXPECT_EQ(small.reply->revision, 7);
}

TEST(Intake, ThoseThatWaitAreAnsweredWhenTheNodeEnds) {
  ServingMember member;
  member.Lead();
  std::deque<AskedPut> puts;

  FloodWithLargePuts(&member, &puts);
  member.service.EndAll();

  for (const AskedPut& put : puts) {
    EXPECT_EQ(put.answers, 1);
    EXPECT_EQ(put.outcome.detail, KW_DETAIL_STOPPED);
  }
}

TEST(Intake, WhatIsNestedWeighsToo) {
  const std::string key(10 * mvcc::kBytesPerKey, 'k');
  const kw_range range{.key = ToSlice(key)};
  const kw_op read{.kind = KW_OP_RANGE, .range = &range};
  const kw_cmp compare{.key = ToSlice("k"), .value = ToSlice(key)};
  const kw_txn inner{.cmps = &compare, .else_ops = &read, .cmp_count = 1, .else_count = 1};
  const kw_op nested{.kind = KW_OP_TXN, .txn = &inner};

  EXPECT_EQ(WeightOf({.then_ops = &nested, .then_count = 1}, SIZE_MAX), 23u);
}

}  // namespace
}  // namespace keyway::core
