// SPDX-License-Identifier: Apache-2.0
//
// The sequences of events that fit into the quick tier.
#include <gtest/gtest.h>

#include "testing/branch_scenario.h"

namespace keyway::backup {
namespace {

TEST(BranchSimulation, OneEvent) { RunAllSequences(1); }
TEST(BranchSimulation, TwoEvents) { RunAllSequences(2); }

TEST(BranchSimulation, ARollbackAfterManyClonesGetsItsBranchAtOnce) {
  for (size_t clone_count = 3; clone_count <= 8; ++clone_count) {
    std::vector<Event> events(clone_count, Event::kClone);
    events.push_back(Event::kRollback);
    RunSequence(events, Writers::kAll);
  }
}

}  // namespace
}  // namespace keyway::backup
