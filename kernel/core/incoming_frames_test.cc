// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/incoming_frames.h"

#include <gtest/gtest.h>

namespace keyway::core {
namespace {

TEST(IncomingFrames, AFloodTakesManyTurnsKeepsItsOrderAndLetsHeartbeatsPass) {
  std::string heard;
  IncomingFrames frames([&](const IncomingFrames::Frame& frame) { heard += frame.bytes[0]; });
  const auto add = [&](uint32_t lane, char name, size_t bytes) {
    frames.Add({2, lane, std::string(bytes, name)});
  };

  add(KW_LANE_BULK, 'a', 1 << 20);
  add(KW_LANE_BULK, 'b', 1 << 20);
  add(KW_LANE_CONTROL, '!', 10);
  EXPECT_EQ(heard, "a!");

  frames.BeginTurn();
  add(KW_LANE_BULK, 'c', 10);
  add(KW_LANE_BULK, 'd', 10);
  frames.DeliverWaiting();
  EXPECT_EQ(heard, "a!b");

  frames.BeginTurn();
  frames.DeliverWaiting();
  EXPECT_EQ(heard, "a!bcd");
  EXPECT_FALSE(frames.is_waiting());
}

// A follower took the appends of a dead leader for a sign of life, and waited for a whole election timeout.
TEST(IncomingFrames, ThatAPeerIsDownIsHeardAfterItsFrames) {
  std::string heard;
  IncomingFrames frames(
      [&](const IncomingFrames::Frame& frame) { heard += frame.peer_state.has_value() ? 'D' : 'f'; });

  frames.Add({2, KW_LANE_BULK, std::string(1 << 20, 'a')});
  frames.Add({2, KW_LANE_BULK, "b"});
  frames.AddPeerState(2, KW_PEER_DOWN);
  frames.BeginTurn();
  frames.DeliverWaiting();

  EXPECT_EQ(heard, "ffD");
}

}  // namespace
}  // namespace keyway::core
