// SPDX-License-Identifier: Apache-2.0
//
// The explorer's random walks. KEYWAY_SEED=N runs only that walk, and prints its steps.
#include <gtest/gtest.h>

#include <atomic>
#include <cinttypes>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <iostream>

#include "kernel/raft/testing/explorer.h"
#include "tests/runner/run_mode.h"

namespace keyway::raft {
namespace {

constexpr size_t kWalkSteps = 20'000'000;

std::atomic<uint64_t> walk_seed = 0;

// A failed KW_CHECK ends the process before the test can name the seed.
void PrintWalkSeed(int /*signal*/) {
  std::fprintf(stderr, "Repeat this walk with KEYWAY_SEED=%" PRIu64 ".\n", walk_seed.load());
}

TEST(RaftWalks, ViolateNoInvariant) {
  Exploration total;
  if (const char* const seed = std::getenv("KEYWAY_SEED"); seed != nullptr) {
    Walk(std::strtoull(seed, nullptr, 10), &total, &std::cerr);
    EXPECT_EQ(total.violation, "");
    return;
  }
  const size_t steps = ScaleToTier(kWalkSteps);
  const auto previous_handler = std::signal(SIGABRT, PrintWalkSeed);
  for (walk_seed = 0; total.states < steps && total.violation.empty();) Walk(++walk_seed, &total);
  std::signal(SIGABRT, previous_handler);
  ASSERT_EQ(total.violation, "") << "Repeat this walk with KEYWAY_SEED=" << walk_seed << ".";
  std::cout << walk_seed << " walks took " << total.states << " steps.\n";

  const ExploredCoverage& coverage = total.coverage;
  for (size_t kind = 0; kind < kStepKindCount; ++kind) {
    EXPECT_GT(coverage.steps[kind], 100u)
        << "A member too rarely " << DescribeKind(static_cast<StepKind>(kind));
  }
  EXPECT_GT(coverage.confirmed_reads, 100u);
  EXPECT_GT(coverage.follower_commits, 100u);
  EXPECT_GT(coverage.later_commits, 100u);
  EXPECT_GT(coverage.failover_commits, 100u);
}

}  // namespace
}  // namespace keyway::raft
