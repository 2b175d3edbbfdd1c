// SPDX-License-Identifier: Apache-2.0
#include "segment_sizer.h"

#include <gtest/gtest.h>

#include <vector>

namespace keyway::log_segmented {
namespace {

// Writes `count` segments at a steady rate, and returns the size in MiB that was chosen after each.
std::vector<uint64_t> FillSegments(SegmentSizer* sizer, uint64_t* now_ns, int count,
                                   uint64_t bytes_per_second) {
  std::vector<uint64_t> sizes;
  for (int i = 0; i < count; ++i) {
    *now_ns += sizer->bytes() * 1'000'000'000 / bytes_per_second;
    sizer->NoteFilled(sizer->bytes(), *now_ns);
    sizes.push_back(sizer->bytes() >> 20);
  }
  return sizes;
}

TEST(SegmentSizer, GrowsUnderLoadAndShrinksAtOnceAfterIt) {
  uint64_t now_ns = 0;
  SegmentSizer sizer(4 << 20, 48 << 20, 0, now_ns);
  EXPECT_EQ(FillSegments(&sizer, &now_ns, 3, 20'000), (std::vector<uint64_t>{4, 4, 4}));
  EXPECT_EQ(FillSegments(&sizer, &now_ns, 5, 50'000'000), (std::vector<uint64_t>{8, 16, 32, 48, 48}));
  EXPECT_EQ(FillSegments(&sizer, &now_ns, 2, 20'000), (std::vector<uint64_t>{4, 4}));
}

TEST(SegmentSizer, KeepsOneSizeAtASteadyRate) {
  uint64_t now_ns = 0;
  SegmentSizer sizer(4 << 20, 64 << 20, 0, now_ns);
  EXPECT_EQ(FillSegments(&sizer, &now_ns, 5, 400'000), (std::vector<uint64_t>{8, 16, 16, 16, 16}));
}

TEST(SegmentSizer, SmallerSegmentsThatWereMadeInAHurryDoNotCount) {
  SegmentSizer sizer(4 << 20, 64 << 20, 0, 0);
  for (uint64_t now_ns = 1; now_ns < 10; ++now_ns) sizer.NoteFilled(4 << 20, now_ns);
  EXPECT_EQ(sizer.bytes(), 8U << 20);
}

TEST(SegmentSizer, ContinuesWithTheSizeOfTheRecoveredSpareWithinItsLimits) {
  EXPECT_EQ(SegmentSizer(4 << 20, 64 << 20, 17 << 20, 0).bytes(), 16U << 20);
  EXPECT_EQ(SegmentSizer(4 << 20, 64 << 20, 1 << 30, 0).bytes(), 64U << 20);
  EXPECT_EQ(SegmentSizer(4 << 20, 16 << 10, 0, 0).bytes(), 16U << 10);
}

}  // namespace
}  // namespace keyway::log_segmented
