// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/watch_calls.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>

namespace keyway::core {
namespace {

struct HandClock final : Clock {
  uint64_t MonoNs() override { return now_ns; }
  uint64_t WallNs() override { return now_ns; }
  void After(uint64_t, kw_completion*) override {}
  void Cancel(kw_completion*) override {}

  uint64_t now_ns = 0;
};

TEST(WatchCalls, AFloodTakesManyTurnsAndKeepsItsOrder) {
  Inbox inbox;
  HandClock clock;
  WatchCalls calls(&inbox, &clock);
  std::string ran;
  const auto add = [&](char name) {
    calls.Add([&, name] {
      ran += name;
      clock.now_ns += 600'000;
    });
  };
  const auto turn = [&] {
    const std::unique_ptr<Command> command(static_cast<Command*>(inbox.Take()));
    ASSERT_NE(command, nullptr);
    EXPECT_EQ(command->next, nullptr);
    command->Run();
    ran += '|';
  };

  for (const char name : {'a', 'b', 'c'}) add(name);
  turn();
  for (const char name : {'d', 'e'}) add(name);
  turn();
  turn();
  EXPECT_TRUE(inbox.Empty());
  add('f');
  turn();

  EXPECT_EQ(ran, "ab|cd|e|f|");
  EXPECT_TRUE(inbox.Empty());
}

}  // namespace
}  // namespace keyway::core
