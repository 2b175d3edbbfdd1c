// SPDX-License-Identifier: Apache-2.0
//
// Every sequence of four events. There is one test for each last event, and each takes about a CPU minute.
#include <gtest/gtest.h>

#include "testing/branch_scenario.h"

namespace keyway::backup {
namespace {

using FourEvents = testing::TestWithParam<size_t>;

TEST_P(FourEvents, RestoreProductionOrRefuse) { RunSequencesEndingWith(static_cast<Event>(GetParam()), 4); }

INSTANTIATE_TEST_SUITE_P(BranchSimulation, FourEvents, testing::Range(size_t{0}, kEventNames.size()));

}  // namespace
}  // namespace keyway::backup
