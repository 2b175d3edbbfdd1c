// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/store/space_recovery.h"

#include <gtest/gtest.h>

namespace keyway::core {
namespace {

TEST(SpaceRecovery, AFullStoreMayGrowByAQuarterOfTheQuotaUntilItsSizeIsKnown) {
  SpaceRecovery recovery;
  EXPECT_EQ(recovery.GetFullBytes(1000), 1000U);

  recovery.BeginCompaction({1100, 900});
  EXPECT_EQ(recovery.GetFullBytes(1000), 1350U);
  recovery.EndCompaction({1100, 100});
  ASSERT_TRUE(recovery.is_reclaim_due());
  recovery.BeginCompaction({1300, 300});
  EXPECT_EQ(recovery.GetFullBytes(1000), 1350U) << "a further compaction raises the limit";

  recovery.EndCompaction({1300, 300});
  recovery.BeginReclaim();
  recovery.EndReclaim();
  EXPECT_EQ(recovery.GetFullBytes(1000), 1000U);
}

}  // namespace
}  // namespace keyway::core
