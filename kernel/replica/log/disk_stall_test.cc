// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/log/disk_stall.h"

#include <gtest/gtest.h>

namespace keyway::core {
namespace {

// Our log stands still at 10 of `last` from 1 s on; the fastest of the others needs `others_ms` for an entry. Returns
// when this node is to hand over, 0 if not within `ms`.
uint64_t LeavesAt(DiskStall* stall, uint64_t others_ms, uint64_t begin_ms, uint64_t ms = 20'000) {
  for (uint64_t now = begin_ms; now <= begin_ms + ms; now += 100) {
    const uint64_t last = 10 + (now - begin_ms) / 100;
    const uint64_t behind = others_ms / 100;
    const uint64_t match = last > 10 + behind ? last - behind : 10;
    if (stall->Check({.is_leader = true, .durable = 10, .last = last, .match = match, .can_be_spared = true},
                     now) != 0) {
      return now - begin_ms;
    }
  }
  return 0;
}

TEST(DiskStall, ALeaderWhoseDiskHangsLeaves) {
  DiskStall stall(1000);
  EXPECT_EQ(LeavesAt(&stall, 100, 1000), 1000u);
}

// The next leader would do no better.
TEST(DiskStall, WhereAllAreSlowNobodyLeaves) {
  DiskStall stall(1000);
  EXPECT_EQ(LeavesAt(&stall, 100'000, 1000), 0u);
}

TEST(DiskStall, TheNextTimeItWaitsLonger) {
  DiskStall stall(1000);
  ASSERT_EQ(LeavesAt(&stall, 100, 1000), 1000u);
  EXPECT_EQ(LeavesAt(&stall, 100, 2000), 2000u);
}

// With its log on a sound disk it went on leading, and answered nothing.
TEST(DiskStall, ALeaderWhoseStoreHangsLeavesAndOneWhoseStoreIsSlowStays) {
  const auto leaves_at = [](uint64_t write_ms) -> uint64_t {
    DiskStall stall(1000);
    for (uint64_t now = 0; now < 20'000; now += 100) {
      const DiskStall::Look look{
          .is_leader = true, .can_be_spared = true, .stored = 1 + now / write_ms, .waits_for_store = true};
      if (stall.Check(look, now) != 0) return now;
    }
    return 0;
  };

  EXPECT_EQ(leaves_at(100'000), 4000u);
  EXPECT_EQ(leaves_at(3000), 0u);
}

// Each change of the leader ends all snapshots on their way, and gives all leases their time anew.
TEST(DiskStall, LeadershipDoesNotCircleWhereAllStoresAreSlow) {
  DiskStall members[] = {DiskStall(1000), DiskStall(1000), DiskStall(1000)};
  size_t changes = 0;
  for (uint64_t now = 0; now < 3'600'000; now += 100) {
    for (size_t i = 0; i < 3; ++i) {
      const DiskStall::Look look{.is_leader = i == changes % 3,
                                 .can_be_spared = true,
                                 .stored = now / 20'000,
                                 .waits_for_store = true};
      changes += members[i].Check(look, now) != 0 ? 1 : 0;
    }
  }

  EXPECT_LE(changes, 9u);
}

}  // namespace
}  // namespace keyway::core
