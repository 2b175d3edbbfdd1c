// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/longest_turn.h"

#include <gtest/gtest.h>

namespace keyway::core {
namespace {

class LongestTurnTest : public ::testing::Test {
 protected:
  LongestTurnTest() { cpu_us_ = readings_ = 0; }

  void Turn(uint64_t wall_us, uint64_t cpu_us) {
    cpu_us_ += cpu_us;
    now_us_ += wall_us;
    longest_.Note((now_us_ - wall_us) * 1000, now_us_ * 1000);
  }
  uint64_t wall_us() { return *metrics_.Gauge("keyway_core_longest_turn_microseconds", ""); }
  uint64_t cpu_us() { return *metrics_.Gauge("keyway_core_longest_turn_cpu_microseconds", ""); }

  static inline uint64_t cpu_us_, readings_;
  uint64_t now_us_ = 0;
  MetricsRegistry metrics_;
  LongestTurn longest_{&metrics_, [] { return ++readings_, cpu_us_ * 1000; }};
};

TEST_F(LongestTurnTest, TellsWorkFromBeingHeldUp) {
  Turn(3000, 3000);
  Turn(50'000, 200);
  EXPECT_EQ(wall_us(), 50'000u);
  EXPECT_EQ(cpu_us(), 3000u);
}

TEST_F(LongestTurnTest, ShortTurnsCostFewSystemCallsAndHideNoLongOne) {
  for (int i = 0; i < 1050; ++i) Turn(10, 10);
  EXPECT_EQ(readings_, 10u);
  Turn(20'000, 8000);
  EXPECT_EQ(cpu_us(), 8500u);
}

TEST_F(LongestTurnTest, RemembersForHalfAMinuteAtLeastAndThenForgets) {
  Turn(9000, 9000);
  for (const uint64_t expected : {9000, 2000}) {
    now_us_ += 31'000'000;
    Turn(2000, 2000);
    EXPECT_EQ(wall_us(), expected);
    EXPECT_EQ(cpu_us(), expected);
  }
}

}  // namespace
}  // namespace keyway::core
