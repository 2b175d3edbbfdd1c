// SPDX-License-Identifier: Apache-2.0
#include "calls/redirect_pacer.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace keyway::api_etcd {
namespace {

constexpr uint64_t kPacerMs = 1'000'000, kPacerSecond = 1000 * kPacerMs;

// Returns how long the Go client's 100 attempts last if all of its endpoints refuse them.
uint64_t UseUpAttempts(size_t endpoints, uint64_t deadline_ns) {
  std::vector<RedirectPacer> members(endpoints);
  uint64_t now_ns = 0;
  for (size_t attempt = 1; attempt <= 100; ++attempt) {
    const uint64_t jitter_ns = deadline_ns == 0 ? 0 : attempt % 2 * 2 * kPacerMs;
    now_ns +=
        members[attempt % endpoints].RecordRefusal({"client:1", "Put", "a", deadline_ns + jitter_ns}, now_ns);
    if (attempt % (endpoints / 2 + 1) == 0) now_ns += 25 * kPacerMs;
  }
  return now_ns;
}

TEST(RedirectPacer, TheAttemptsOfAClientWithoutAHealthyEndpointLastMinutes) {
  for (const uint64_t deadline_ns : {uint64_t{0}, 3600 * kPacerSecond, 3600 * kPacerSecond - kPacerMs}) {
    EXPECT_GT(UseUpAttempts(1, deadline_ns), 540 * kPacerSecond);
    EXPECT_GT(UseUpAttempts(3, deadline_ns), 240 * kPacerSecond);
  }
}

TEST(RedirectPacer, NewRequestsOfABusyConnectionAreNeverDelayed) {
  RedirectPacer pacer;
  for (uint64_t now_ns = 0; now_ns < 10 * kPacerSecond; now_ns += kPacerMs) {
    ASSERT_EQ(pacer.RecordRefusal({"client:1", "Range", "same", now_ns + 5 * kPacerSecond}, now_ns), 0U);
    ASSERT_EQ(pacer.RecordRefusal({"client:1", "Put", std::to_string(now_ns), 0}, now_ns), 0U);
    pacer.RecordRefusal({"client:2", "Range", "same", 0}, now_ns);
  }
}

TEST(RedirectPacer, APeriodicRequestIsNotARepeatedAttempt) {
  RedirectPacer pacer;
  for (uint64_t now_ns = 0; now_ns < 10 * kPacerSecond; now_ns += 300 * kPacerMs) {
    ASSERT_EQ(pacer.RecordRefusal({"client:1", "Range", "same", 0}, now_ns), 0U);
  }
}

TEST(RedirectPacer, ExpectsAReturnOnlyForAMoment) {
  RedirectPacer pacer;
  const RedirectPacer::Attempt watch = RedirectPacer::DescribeWatches("client:1");
  pacer.ExpectReturn(watch, kPacerSecond);
  EXPECT_TRUE(pacer.KeepsReturning(watch, 2 * kPacerSecond));
  EXPECT_FALSE(pacer.KeepsReturning(RedirectPacer::DescribeWatches("client:2"), 2 * kPacerSecond));
  EXPECT_FALSE(pacer.KeepsReturning(watch, 4 * kPacerSecond));
}

TEST(RedirectPacer, RecognizesAClientThatKeepsReturning) {
  RedirectPacer pacer;
  const RedirectPacer::Attempt watch = {"client:1", "Watch"};
  for (uint64_t now_ns = 0; now_ns <= 300 * kPacerMs; now_ns += 100 * kPacerMs) {
    EXPECT_FALSE(pacer.KeepsReturning(watch, now_ns));
    pacer.RecordRefusal(watch, now_ns);
  }
  EXPECT_TRUE(pacer.KeepsReturning(watch, 400 * kPacerMs));
  EXPECT_FALSE(pacer.KeepsReturning({"client:2", "Watch"}, 400 * kPacerMs));
  EXPECT_FALSE(pacer.KeepsReturning(watch, 2 * kPacerSecond));
}

TEST(RedirectPacer, AFullTableDelaysUnknownRequestsUntilItsEntriesExpire) {
  RedirectPacer pacer;
  for (int i = 0; i < 1 << 16; ++i) pacer.RecordRefusal({"client:1", "Put", std::to_string(i), 0}, 0);
  EXPECT_GT(pacer.RecordRefusal({"client:2", "Put", "a", 0}, 0), 0U);
  EXPECT_EQ(pacer.RecordRefusal({"client:2", "Put", "a", 0}, kPacerSecond), 0U);
}

}  // namespace
}  // namespace keyway::api_etcd
