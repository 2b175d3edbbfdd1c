// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/answer.h"

#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <vector>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

class AnswerTest : public testing::Test {
 protected:
  Answer Open(AskedRange* asked) { return requests_.Open(asked->get()); }
  size_t Expire(uint64_t limit_ms) {
    return requests_.Expire(limit_ms, [](const kw_request&, uint64_t) { return Failure(KW_DETAIL_TIMEOUT); });
  }

  TestMember member_;
  Trails trails_{&member_.self};
  OpenRequests requests_{&member_.self, member_.raft, &member_.state, &trails_};
};

TEST_F(AnswerTest, IsGivenOnce) {
  AskedRange asked("k");
  Answer answer = Open(&asked);
  EXPECT_EQ(requests_.size(), 1u);

  answer.Ok(answer.NewReply());

  EXPECT_FALSE(answer);
  EXPECT_TRUE(asked.is_ok());
  EXPECT_EQ(asked.reply->member_id, 1u);
  EXPECT_EQ(requests_.size(), 0u);
}

TEST_F(AnswerTest, ThatIsDroppedSaysStopped) {
  AskedRange asked("k"), replaced("k");
  {
    Answer answer = Open(&asked);
    answer = Open(&replaced);
    EXPECT_EQ(asked.outcome.detail, uint32_t{KW_DETAIL_STOPPED});
    EXPECT_EQ(replaced.answers, 0);
  }
  EXPECT_EQ(asked.answers, 1);
  EXPECT_EQ(replaced.outcome.detail, uint32_t{KW_DETAIL_STOPPED});
}

TEST_F(AnswerTest, ThousandsThatHaveWaitedForTooLongAreNotToldInOneTurn) {
  const size_t per_turn = member_.self.config.steps.requests_per_turn();
  std::deque<AskedRange> asked;
  std::deque<Answer> holders;
  for (size_t i = 0; i < per_turn + 5; ++i) holders.push_back(Open(&asked.emplace_back("k")));
  member_.Pass(2000);

  EXPECT_EQ(Expire(1000), per_turn);
  EXPECT_TRUE(requests_.has_overdue());
  EXPECT_EQ(Expire(1000), 5u);
  EXPECT_FALSE(requests_.has_overdue());
}

// Whoever has it, wherever it has gone meanwhile.
TEST_F(AnswerTest, IsTakenFromItsHolderWhenItHasWaitedForTooLong) {
  AskedRange early("a"), late("b"), working("c");
  std::vector<Answer> holders;
  holders.push_back(Open(&early));
  holders.push_back(Open(&working));
  holders.back().StopWaiting();
  member_.Pass(600);
  for (int i = 0; i < 20; ++i) holders.emplace_back();  // They move.
  const auto holder = std::make_shared<Answer>(Open(&late));
  member_.Pass(600);

  EXPECT_EQ(Expire(1000), 1u);

  EXPECT_EQ(early.outcome.detail, uint32_t{KW_DETAIL_TIMEOUT});
  EXPECT_FALSE(holders[0]);
  EXPECT_TRUE(holders[1]);  // Its work takes as long as it takes.
  EXPECT_TRUE(*holder);
  member_.Pass(600);
  EXPECT_EQ(Expire(1000), 1u);
  EXPECT_FALSE(*holder);
}

TEST_F(AnswerTest, IsGivenInAnyCaseAtTheEnd) {
  AskedRange waiting("a"), working("b"), answered("c");
  Answer first = Open(&waiting), second = Open(&working), third = Open(&answered);
  second.StopWaiting();
  third.Fail(Failure(KW_DETAIL_COMPACTED), "why");

  requests_.FailAll(Failure(KW_DETAIL_STOPPED));

  EXPECT_EQ(requests_.size(), 0u);
  EXPECT_FALSE(first || second || third);
  EXPECT_EQ(waiting.outcome.detail, uint32_t{KW_DETAIL_STOPPED});
  EXPECT_EQ(working.outcome.detail, uint32_t{KW_DETAIL_STOPPED});
  EXPECT_EQ(answered.outcome.detail, uint32_t{KW_DETAIL_COMPACTED});
  EXPECT_EQ(answered.text, "why");
  EXPECT_EQ(answered.answers, 1);
}

}  // namespace
}  // namespace keyway::core
