// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/availability/impairment_detector.h"

#include <gtest/gtest.h>

#include <utility>

namespace keyway::core {
namespace {

// A follower in a cluster that commits one entry in each tick. An election timeout is ten ticks.
struct ObservedFollower {
  void Run(int ticks) {
    for (int i = 0; i < ticks; ++i) {
      now.commit_index = now.leader_applied_index = now.last_index++;
      if (log_works) now.durable_index = now.last_index;
      if (apply_works) now.applied_index = now.commit_index;
      detector.RecordTick(now);
    }
  }
  // Returns the number of ticks until the member is healthy.
  int Recover() {
    int ticks = 0;
    for (log_works = apply_works = true; detector.reason() != uint32_t{KW_IMPAIRED_NONE} && ticks < 1000;
         ++ticks)
      Run(1);
    return ticks;
  }

  ImpairmentDetector detector{10};
  ImpairmentDetector::Observation now;
  bool log_works = true, apply_works = true;
};

TEST(ImpairmentDetector, IgnoresAStallOfTheLogBelowAnElectionTimeout) {
  ObservedFollower member;
  member.Run(5);
  member.log_works = false;
  member.Run(9);
  EXPECT_EQ(member.detector.reason(), uint32_t{KW_IMPAIRED_NONE});
  member.Run(1);
  EXPECT_EQ(member.detector.reason(), uint32_t{KW_IMPAIRED_LOG_STALLED});
}

TEST(ImpairmentDetector, AMemberWithAStalledLogServesUntilApplyStopsOrTheStallLasts) {
  for (const bool apply_works : {true, false}) {
    ObservedFollower member;
    member.log_works = false;
    member.Run(12);
    EXPECT_TRUE(member.detector.can_serve());
    member.apply_works = apply_works;
    member.Run(6);
    EXPECT_EQ(member.detector.can_serve(), apply_works);
    member.Run(12);
    EXPECT_FALSE(member.detector.can_serve());
  }
}

TEST(ImpairmentDetector, BlamesNobodyIfAllDisksAreEquallySlow) {
  for (uint64_t phase = 0; phase < 15; ++phase) {
    ImpairmentDetector detector(10);
    ImpairmentDetector::Observation now;
    uint64_t own_batch = 0, quorum_batch = 0;
    for (uint64_t tick = 0; tick < 300; ++tick) {
      ++now.last_index;
      if (tick % 15 == 0) now.commit_index = std::exchange(quorum_batch, now.last_index);
      if (tick % 15 == phase) now.durable_index = std::exchange(own_batch, now.last_index);
      now.applied_index = now.leader_applied_index = now.commit_index;
      detector.RecordTick(now);
      ASSERT_EQ(detector.reason(), uint32_t{KW_IMPAIRED_NONE}) << "phase " << phase << ", tick " << tick;
    }
  }
}

TEST(ImpairmentDetector, AMemberThatAppliesNothingIsFirstBehindAndThenStalled) {
  ObservedFollower member;
  member.apply_works = false;
  member.Run(15);
  EXPECT_EQ(member.detector.reason(), uint32_t{KW_IMPAIRED_NONE});
  member.Run(10);
  EXPECT_EQ(member.detector.reason(), uint32_t{KW_IMPAIRED_CATCHING_UP});
  member.now.is_applying = true;
  member.Run(100);
  EXPECT_EQ(member.detector.reason(), uint32_t{KW_IMPAIRED_CATCHING_UP});
  EXPECT_FALSE(member.detector.can_serve());
  member.now.is_applying = false;
  member.Run(40);
  EXPECT_EQ(member.detector.reason(), uint32_t{KW_IMPAIRED_APPLY_STALLED});
  EXPECT_FALSE(member.detector.can_serve());
}

TEST(ImpairmentDetector, AMemberServesAsSoonAsARepeatedStallEnds) {
  ObservedFollower member;
  for (int stall = 0; stall < 5; ++stall) {
    member.log_works = false;
    member.Run(40);
    EXPECT_EQ(member.Recover(), 1);
    EXPECT_TRUE(member.detector.can_serve());
  }
}

TEST(ImpairmentDetector, ANewLeaderEndsTheImpairmentAtOnce) {
  for (const bool is_cut_off : {false, true}) {
    ImpairmentDetector detector(10);
    for (int i = 0; i < 10; ++i) detector.RecordTick({.has_leader = false, .is_cut_off = is_cut_off});
    EXPECT_EQ(detector.reason(),
              is_cut_off ? uint32_t{KW_IMPAIRED_CUT_OFF} : uint32_t{KW_IMPAIRED_NO_LEADER});
    EXPECT_FALSE(detector.can_serve());
    detector.RecordNewLeader();
    EXPECT_EQ(detector.reason(), uint32_t{KW_IMPAIRED_NONE});
  }
}

}  // namespace
}  // namespace keyway::core
