// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/watch_calls.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

namespace keyway::core {
namespace {

struct HandClock final : Clock {
  uint64_t MonoNs() override { return now_ns; }
  uint64_t WallNs() override { return now_ns; }
  void After(uint64_t, kw_completion*) override {}
  void Cancel(kw_completion*) override {}

  uint64_t now_ns = 0;
};

class WatchCallsTest : public testing::Test {
 protected:
  void Add(char name) {
    calls_.Add([this, name] {
      ran_ += name;
      clock_.now_ns += 600'000;
    });
  }
  void Run(InboxNode* node) {
    while (node != nullptr) {
      std::unique_ptr<Command>(static_cast<Command*>(std::exchange(node, node->next)))->Run();
    }
    ran_ += '|';
  }
  void RunAll() {
    while (!inbox_.Empty()) Run(inbox_.Take());
  }

  Inbox inbox_;
  HandClock clock_;
  WatchCalls calls_{&inbox_, &clock_};
  std::string ran_;
};

TEST_F(WatchCallsTest, AFloodTakesManyTurnsAndKeepsItsOrder) {
  for (const char name : {'a', 'b', 'c'}) Add(name);
  Run(inbox_.Take());
  Add('d');
  RunAll();
  Add('e');
  RunAll();

  EXPECT_EQ(ran_, "|ab|c|d||e|");
}

TEST_F(WatchCallsTest, AWatchIsNotClosedBeforeItIsOpened) {
  Add('a');
  InboxNode* const turn = inbox_.Take();
  inbox_.Push(new Command([this] { ran_ += '('; }));
  Add(')');

  Run(turn);
  RunAll();

  EXPECT_EQ(ran_, "|(a)||");
}

}  // namespace
}  // namespace keyway::core
