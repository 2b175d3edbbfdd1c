// SPDX-License-Identifier: Apache-2.0
#include "keyway/pulse.hpp"

#include <gtest/gtest.h>

namespace keyway {
namespace {

constexpr uint64_t kMs = 1'000'000;
constexpr uint64_t kInterval = 1000 * kMs;

// Calls when it is asked to, until `end_ms`. Returns when the peer became silent, in milliseconds; 0: never.
uint64_t SilentAt(Pulse* pulse, uint64_t begin_ms, uint64_t end_ms, uint64_t round_trip_ms = 1,
                  bool is_link_busy = false) {
  uint64_t silent_ms = 0;
  for (uint64_t now = begin_ms * kMs; now < end_ms * kMs;) {
    const Pulse::Beat beat = pulse->OnTime(now, round_trip_ms * kMs, kInterval, is_link_busy);
    if (beat.is_silent) {
      EXPECT_EQ(silent_ms, 0u) << "told twice";
      silent_ms = now / kMs;
    }
    EXPECT_GT(beat.next_ns, now);
    now = beat.next_ns;
  }
  return silent_ms;
}

TEST(Pulse, PeerThatDoesNotAnswerIsSilentAfterAQuarterOfASecond) {
  Pulse pulse;
  pulse.Heard(5000 * kMs);
  EXPECT_EQ(SilentAt(&pulse, 5000, 9000), 5250u);
  pulse.Heard(9000 * kMs);
  EXPECT_EQ(SilentAt(&pulse, 9000, 9900), 9250u);
}

TEST(Pulse, YieldingDoesNotDelayTheVerdict) {
  Pulse pulse;
  pulse.SetYielding(true);
  pulse.Heard(5000 * kMs);
  EXPECT_EQ(SilentAt(&pulse, 5000, 9000), 5250u);
  pulse.Heard(9000 * kMs);
  pulse.OnTime(9000 * kMs, kMs, kInterval);
  pulse.Heard(9001 * kMs);
  EXPECT_EQ(SilentAt(&pulse, 9001, 9900), 9251u);
}

TEST(Pulse, APeerThatSendsHeartbeatsGetsOnlyTheRegularPings) {
  Pulse pulse;
  int ping_count = 0;
  for (uint64_t now_ms = 5000; now_ms < 15'000; ++now_ms) {
    ping_count += pulse.OnTime(now_ms * kMs, kMs, kInterval).must_ask ? 1 : 0;
    if ((now_ms - 5000) % 103 == 0) pulse.Heard(now_ms * kMs);
  }
  EXPECT_EQ(ping_count, 10);
}

TEST(Pulse, PeerThatAnswersIsNotSilent) {
  Pulse pulse;
  pulse.Heard(5000 * kMs);
  for (uint64_t now_ms = 5000; now_ms < 20'000; now_ms += 10) {
    const Pulse::Beat beat = pulse.OnTime(now_ms * kMs, kMs, kInterval);
    EXPECT_FALSE(beat.is_silent);
    if (beat.must_ask) pulse.Heard((now_ms + 1) * kMs);
  }
}

TEST(Pulse, LongRoundTripsAreNoSilence) {
  Pulse pulse;
  pulse.Heard(5000 * kMs);
  EXPECT_EQ(SilentAt(&pulse, 5000, 9000, 200), 5600u);
}

TEST(Pulse, OnlyRoundTripsThatStayLongRaiseTheLimit) {
  Pulse pulse;
  uint64_t now_ms = 0;
  const auto measure_limit_ms = [&](uint64_t round_trip_ms) {
    now_ms += 5000;
    pulse.Heard(now_ms * kMs);
    return SilentAt(&pulse, now_ms, now_ms + 4000, round_trip_ms) - now_ms;
  };

  EXPECT_EQ(measure_limit_ms(1), 250u);
  EXPECT_EQ(measure_limit_ms(450), 250u);
  EXPECT_EQ(measure_limit_ms(300), 250u);
  EXPECT_EQ(measure_limit_ms(310), 900u);
  EXPECT_EQ(measure_limit_ms(2), 250u);
}

// TCP sends a lost packet again after 0.2 to 0.8 s, and all waits behind it.
TEST(Pulse, SilenceOnABusyLinkLastsLonger) {
  Pulse pulse;
  pulse.Heard(5000 * kMs);
  EXPECT_EQ(SilentAt(&pulse, 5000, 9000, 1, true), 6000u);
}

// This process itself was frozen, or had no processor.
TEST(Pulse, LateThreadAsksFirst) {
  Pulse pulse;
  pulse.Heard(5000 * kMs);
  pulse.OnTime(5000 * kMs, kMs, kInterval);
  EXPECT_EQ(SilentAt(&pulse, 8000, 9000), 8100u);
}

}  // namespace
}  // namespace keyway
