// SPDX-License-Identifier: Apache-2.0
#include "sockets/poller.h"

#include <gtest/gtest.h>

#include <chrono>

#include "tests/runner/run_mode.h"

namespace keyway::api_etcd {
namespace {

TEST(Poller, KeepsEachShortTimeoutAfterALongOne) {
  Poller poller;
  ASSERT_TRUE(poller.Open());
  epoll_event room[4];
  poller.Wake();
  EXPECT_EQ(poller.Wait(3'600'000, room).size(), 1u);  // The test hangs if this timeout stays in force.
  for (int round = 0; round < 3; ++round) {
    const auto begin = std::chrono::steady_clock::now();
    poller.Wait(5, room);
    const auto took = std::chrono::steady_clock::now() - begin;
    EXPECT_GE(took, std::chrono::milliseconds(5));
    if (IsTimedRun()) {
      EXPECT_LT(took, std::chrono::seconds(10));
    }
    EXPECT_TRUE(poller.Wait(0, room).empty());  // The loop does not spin.
  }
}

}  // namespace
}  // namespace keyway::api_etcd
