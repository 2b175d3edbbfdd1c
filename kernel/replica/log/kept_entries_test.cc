// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/log/kept_entries.h"

#include <gtest/gtest.h>

namespace keyway::core {
namespace {

KeptEntries Hundred() {
  KeptEntries entries;
  for (uint64_t index = 1; index <= 100; ++index) entries.Add(index, 10);
  return entries;
}

TEST(KeptEntries, ANumberAndBytesAreKept) {
  EXPECT_EQ(Hundred().Trim({.entries = 30, .bytes = 1000}, 101), 71u);
  EXPECT_EQ(Hundred().Trim({.entries = 1000, .bytes = 200}, 101), 81u);
  EXPECT_EQ(Hundred().Trim({.entries = 0, .bytes = 1000}, 101), 101u);
}

// Behind a slow link one snapshot followed the other, since the log was gone when it was installed.
TEST(KeptEntries, WhoCatchesUpKeepsWhatItNeeds) {
  EXPECT_EQ(Hundred().Trim({.entries = 10, .bytes = 10, .needed = 40, .snapshot_bytes = 5000}, 101), 40u);
  EXPECT_EQ(Hundred().Trim({.entries = 10, .bytes = 10, .needed = 40, .snapshot_bytes = 300}, 101), 71u);
}

// Who takes a snapshot more slowly than clients write filled the leader's disk with a log that was of no use.
TEST(KeptEntries, WhatIsMoreThanASnapshotIsGivenUp) {
  KeptEntries entries = Hundred();
  entries.Trim({.entries = 10, .bytes = 10, .needed = 40, .snapshot_bytes = 5000}, 101);
  EXPECT_EQ(entries.given_up(), 0u);
  for (uint64_t index = 101; index <= 1000; ++index) entries.Add(index, 10);
  EXPECT_EQ(entries.Trim({.entries = 10, .bytes = 10, .needed = 40, .snapshot_bytes = 5000}, 1001), 501u);
  EXPECT_GT(entries.given_up(), 40u);
}

}  // namespace
}  // namespace keyway::core
