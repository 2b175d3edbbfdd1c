// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/integrity/scrub_turns.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <vector>

namespace keyway::core {
namespace {

TEST(ScrubTurnsTest, MembersThatStartTogetherScrubOneAfterAnother) {
  std::vector<ScrubTurns> members(3, ScrubTurns(10));
  for (ScrubTurns& member : members) member.Request(ScrubTurns::kAtStart, 0);
  std::vector<uint64_t> busy_until(3), order;
  for (uint64_t tick = 1; order.size() < 6; ++tick) {
    ASSERT_LT(tick, 1000U);
    for (uint64_t id = 0; id < 3; ++id) {
      const std::vector<uint64_t> others = {(id + 1) % 3, (id + 2) % 3};
      // Every member wants to scrub again as soon as it has finished.
      if (tick > busy_until[id]) members[id].Request(100 + tick, tick);
      if (members[id].IsTurn(id, others, tick)) {
        for (const uint64_t other : others) EXPECT_LT(busy_until[other], tick);
        members[id].Withdraw();
        busy_until[id] = tick + 100;
        order.push_back(id);
      }
      const uint64_t ticket = tick <= busy_until[id] ? ScrubTurns::kRunning : members[id].ticket();
      // The connections come up two election timeouts after the start.
      for (const uint64_t other : others) {
        if (tick >= 20) members[other].OnTicket(id, ticket, tick);
      }
    }
  }
  EXPECT_EQ(order, (std::vector<uint64_t>{0, 1, 2, 0, 1, 2}));
}

TEST(ScrubTurnsTest, ASingleMemberDoesNotWait) {
  ScrubTurns turns(10);
  EXPECT_FALSE(turns.IsTurn(1, {}, 1));
  turns.Request(ScrubTurns::kAtStart, 0);
  EXPECT_TRUE(turns.IsTurn(1, {}, 1));
}

TEST(ScrubTurnsTest, AMemberThatFallsSilentOrHangsDoesNotBlockTheOthers) {
  ScrubTurns turns(10);
  turns.Request(7, 100);
  turns.OnTicket(2, ScrubTurns::kRunning, 100);
  EXPECT_FALSE(turns.IsTurn(1, {2, 3}, 120));
  EXPECT_TRUE(turns.IsTurn(1, {2, 3}, 130));

  turns.OnTicket(2, ScrubTurns::kRunning, 1'000'000);
  EXPECT_TRUE(turns.IsTurn(1, {2, 3}, 1'000'000));
}

}  // namespace
}  // namespace keyway::core
