// SPDX-License-Identifier: Apache-2.0
#include "offline/restore_revisions.h"

#include <gtest/gtest.h>

namespace keyway::ctl {
namespace {

constexpr int64_t kRestoreTimeMs = 1'800'000'000'000;

TEST(RestoreBump, MembersAgreeAlthoughOneSeesLaterBackups) {
  EXPECT_EQ(*ComputeBump({.restored = 10, .highest = 10}), kRevisionBumpDefault);
  EXPECT_EQ(*ComputeBump({.restored = 10, .highest = 400'000'000}), kRevisionBumpDefault);
}

TEST(RestoreBump, ItLeadsBeyondAnEarlierRestore) {
  for (const int64_t writes : {1, 900'000'000}) {
    EXPECT_EQ(*ComputeBump({.restored = 10, .highest = kRevisionBumpDefault + 10 + writes}),
              3 * kRevisionBumpDefault);
  }
}

TEST(RestoreBump, TheClockSeparatesTwoRestoresOfOneFile) {
  const int64_t first = *ComputeBump({.restored = 10, .highest = 10, .now_ms = kRestoreTimeMs});
  const int64_t second = *ComputeBump({.restored = 10, .highest = 10, .now_ms = kRestoreTimeMs + 60'000});
  EXPECT_EQ(second - first, 60 * 10'000);
}

TEST(RestoreBump, AClockThatWasResetDoesNotLowerIt) {
  EXPECT_EQ(*ComputeBump({.restored = 10, .highest = 10, .now_ms = 1000}), kRevisionBumpDefault);
}

TEST(RestoreBump, ItRefusesToExhaustTheRevisions) {
  EXPECT_FALSE(ComputeBump({.restored = 10, .highest = 10, .bump = INT64_MAX}).ok());
  EXPECT_FALSE(ComputeBump({.restored = 10, .highest = INT64_MAX, .now_ms = kRestoreTimeMs}).ok());
}

}  // namespace
}  // namespace keyway::ctl
