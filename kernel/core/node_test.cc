// SPDX-License-Identifier: Apache-2.0
//
// A member with its real threads, on plugins in memory.
#include "kernel/core/node.h"

#include <gtest/gtest.h>

#include <atomic>
#include <string>
#include <thread>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

// Each reading is a tick later than the last, so every turn finds a tick due. No timer fires.
struct HastyClock : Clock {
  uint64_t MonoNs() override { return ++reading_count * 100'000'000; }
  uint64_t WallNs() override { return 1'000'000'000; }
  void After(uint64_t, kw_completion*) override { ADD_FAILURE() << "a tick needs no timer"; }
  void Cancel(kw_completion*) override {}
  std::atomic<uint64_t> reading_count = 0;
};

TEST(Node, StopDoesNotWaitForATickThatIsLeftInTheInbox) {
  for (int round = 0; round < 50; ++round) {
    NullLogger logger;
    MetricsRegistry metrics;
    MemoryStore store;
    MemoryLog log;
    SentFrames sent;
    kw_transport transport = *sent.table();
    transport.listen = [](auto...) -> int32_t { return KW_OK; };
    transport.stats = [](auto...) -> int32_t { return KW_NOT_FOUND; };
    HastyClock clock;
    Node node({.name = "a", .initial_members = {{"a", {"http://a:1"}}, {"b", {"http://b:1"}}}},
              {.store_plugin = store.plugin().plugin,
               .store = store.plugin().table,
               .log_plugin = log.plugin().plugin,
               .log = log.plugin().table,
               .transport_plugin = sent.plugin(),
               .transport = &transport,
               .logger = &logger,
               .metrics = &metrics},
              &clock, []() -> uint64_t { return 0; }, {});
    std::string error;
    ASSERT_TRUE(node.Start(&error)) << error;
    // Only ticks keep the core turning.
    for (const uint64_t begin = clock.reading_count; clock.reading_count < begin + 20;) std::this_thread::yield();

    node.Stop();

    EXPECT_FALSE(node.failed());
  }
}

}  // namespace
}  // namespace keyway::core
