// SPDX-License-Identifier: Apache-2.0
#include "host/common/channel.h"

#include <gtest/gtest.h>
#include <sys/socket.h>

namespace keyway::protocol {
namespace {

TEST(Protocol, ARequestSurvivesItsEncodingAndNoPartOfItDecodes) {
  const Start start = {.peer_aliases = {{"a", std::string("x\0y", 3)}},
                       .launcher = LauncherInputs{{"--name=a"}},
                       .locks = {-1, 300}};
  const std::string bytes = Encode(Request{.config_file = "file", .work = start});

  const Request decoded = Decode<Request>(bytes).value_or(Request());

  EXPECT_EQ(std::get<Start>(decoded.work).peer_aliases, start.peer_aliases);
  EXPECT_EQ(std::get<Start>(decoded.work).locks, start.locks);
  EXPECT_EQ(Encode(decoded), bytes);
  for (size_t size = 0; size < bytes.size(); ++size)
    EXPECT_FALSE(Decode<Request>(bytes.substr(0, size))) << size;
  EXPECT_FALSE(Decode<Request>(bytes + "x"));
}

TEST(Protocol, ARefusalDiffersFromTheEndOfTheOtherProgram) {
  int ends[2];
  ASSERT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends), 0);
  Channel tool(ends[0], "keywayd"), keywayd(ends[1], "keywayctl");
  std::string phase;
  tool.set_on_progress([&](const Progress& progress) { phase = progress.phase; });
  tool.Report({.phase = "never read"});
  keywayd.Report({.phase = "copying"});
  keywayd.Send(Staged{7});
  keywayd.Send(Refusal{"the disk is full"});
  keywayd.Close();

  EXPECT_EQ(tool.Receive<Staged>().value_or(Staged()).store_bytes, 7U);
  EXPECT_EQ(phase, "copying");
  EXPECT_EQ(tool.Receive<Restored>().status(), absl::AbortedError("the disk is full"));
  EXPECT_TRUE(absl::IsCancelled(tool.Receive<Restored>().status()));
}

}  // namespace
}  // namespace keyway::protocol
