// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/admission/fair_queue.h"

#include <gtest/gtest.h>

#include <string>

namespace keyway::core {
namespace {

kw_caller CallerAt(std::string_view address) { return {.address = ToSlice(address)}; }

TEST(FairQueue, ClientsTakeTurnsAndEachKeepsItsOrder) {
  FairQueue<char> queue;
  for (char item : {'a', 'b', 'c', 'd'}) queue.Push(CallerAt("greedy:1"), item);
  for (char item : {'1', '2'}) queue.Push(CallerAt("other:1"), item);
  queue.Push({}, '-');
  EXPECT_TRUE(queue.AnyOf([](char item) { return item == '2'; }));

  std::string order;
  while (!queue.empty()) order += queue.Pop();

  EXPECT_EQ(order, "a1-b2cd");
  EXPECT_FALSE(queue.AnyOf([](char) { return true; }));
}

TEST(FairQueue, NewClientsDoNotPassOneThatWaits) {
  FairQueue<int> queue;
  queue.Push(CallerAt("z"), 0);

  for (int i = 1; i < 10; ++i) {
    queue.Push(CallerAt(std::to_string(i)), i);
    EXPECT_EQ(queue.front(), i - 1);
    EXPECT_EQ(queue.Pop(), i - 1);
  }
}

}  // namespace
}  // namespace keyway::core
