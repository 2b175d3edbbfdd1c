// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/maintenance/maintenance.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>

#include "kernel/service/testing/service_test_util.h"
#include "keyway/cancel.h"

namespace keyway::core {
namespace {

// The lanes run on the test's thread: one that waited for the engine would hang it.
class DefragmentationTest : public testing::Test {
 protected:
  DefragmentationTest() { member_.Lead(); }
  Asked<kw_request>& Ask() {
    member_.service.Submit(asked_.emplace_back(KW_REQ_DEFRAGMENT).get());
    member_.Run();
    return asked_.back();
  }
  void Tick() {
    member_.service.maintenance.Tick();
    member_.Run();
  }
  void End(int32_t code) {
    member_.store.EndReclaim(code);
    Tick();
  }

  std::deque<Asked<kw_request>> asked_;
  ServingMember member_;
};

TEST_F(DefragmentationTest, AThousandRequestsDoNotRewriteTheStoreAThousandTimes) {
  const auto& first = Ask();
  for (size_t i = 0; i < kDefragmentsWaitingMax; ++i) Ask();
  EXPECT_EQ(Ask().outcome, Failure(KW_DETAIL_TOO_MANY_REQUESTS));
  Tick();
  EXPECT_EQ(first.answers, 0);

  End(KW_RESOURCE_EXHAUSTED);
  EXPECT_EQ(first.outcome.code, KW_RESOURCE_EXHAUSTED);
  EXPECT_EQ(asked_[1].answers, 0);  // Theirs may be space that was in use when the first began.
  End(KW_OK);

  EXPECT_TRUE(std::all_of(asked_.begin() + 1, asked_.end() - 1, [](const auto& one) { return one.is_ok(); }));
  EXPECT_TRUE(member_.store.reclaims.empty());
}

TEST_F(DefragmentationTest, IsRefusedByAnEngineWithoutReclaim) {
  const_cast<kw_kv_store*>(member_.store.plugin().table)->caps = 0;

  const auto& refused = Ask();

  EXPECT_EQ(refused.outcome.code, KW_UNIMPLEMENTED);
  EXPECT_TRUE(member_.store.reclaims.empty());
}

// An API plugin stops when it has all its answers.
TEST_F(DefragmentationTest, WhoHasLeftDoesNotWaitForTheEngine) {
  for (int i = 0; i < 2; ++i) kw_cancel(Ask().get());

  Tick();

  for (const auto& one : asked_) EXPECT_EQ(one.outcome, kLeft);
  End(KW_OK);
  EXPECT_TRUE(member_.store.reclaims.empty());
}

// The parameter says whether the engine's size follows a compaction at once.
class FullStoreTest : public testing::TestWithParam<bool> {
 protected:
  static constexpr uint64_t kQuotaBytes = 100'000;

  static CoreConfig MakeConfig() {
    CoreConfig config;
    config.quota_bytes = kQuotaBytes;
    return config;
  }
  void Store() {
    for (int round = 0; round < 5; ++round) {
      member_.checkpointer.StepCompaction(/*is_overdue=*/true);
      member_.checkpointer.MaybeWrite(/*is_wanted=*/true);
      member_.Run();
    }
  }

  ServingMember member_{{1}, 1, MakeConfig()};
};

TEST_P(FullStoreTest, ACompactionMakesRoomOnEveryEngine) {
  member_.Lead();
  const std::string large(kQuotaBytes / 2, 'v');
  AskedPut first("k", large), second("k", "small");
  for (AskedPut* put : {&first, &second}) {
    member_.service.Submit(put->get());
    member_.Run();
  }
  member_.store.live_bytes = kQuotaBytes;
  Store();
  ASSERT_TRUE(member_.service.admission.IsOverQuota());
  Asked<kw_compact_request> compact(KW_REQ_COMPACT);
  compact.request.revision = 3;

  member_.service.Submit(compact.get());
  member_.Run();
  if (GetParam()) member_.store.live_bytes = kQuotaBytes / 2;
  Store();
  member_.service.maintenance.Tick();
  member_.Run();

  EXPECT_FALSE(member_.service.admission.IsOverQuota());
  ASSERT_EQ(member_.store.reclaims.size(), GetParam() ? 0U : 1U);
  if (GetParam()) return;
  member_.store.EndReclaim(KW_RESOURCE_EXHAUSTED);
  member_.service.maintenance.Tick();
  EXPECT_TRUE(member_.service.admission.IsOverQuota());
}

INSTANTIATE_TEST_SUITE_P(Engines, FullStoreTest, testing::Bool());

}  // namespace
}  // namespace keyway::core
