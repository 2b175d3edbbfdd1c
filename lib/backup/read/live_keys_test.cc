// SPDX-License-Identifier: Apache-2.0
#include "backup/read/live_keys.h"

#include <gtest/gtest.h>

#include <string>

namespace keyway {
namespace {

// The value is an mvccpb.KeyValue with only a version and a lease, which must be below 128.
bool AddPut(LiveKeys* keys, const std::string& key, int64_t revision, char version, char lease = 0) {
  const std::string value = {0x20, version, 0x30, lease};
  return keys->Add({.revision = revision, .key = key, .value = value});
}

bool AddTombstone(LiveKeys* keys, const std::string& key) {
  return keys->Add({.is_tombstone = true, .key = key});
}

TEST(LiveKeysTest, TellsWhetherARecordContinuesItsKey) {
  LiveKeys keys;

  EXPECT_TRUE(AddPut(&keys, "a", 2, 1));
  EXPECT_TRUE(AddPut(&keys, "a", 3, 2));
  EXPECT_FALSE(AddPut(&keys, "a", 4, 4));
  EXPECT_FALSE(AddPut(&keys, "b", 5, 2));
  EXPECT_TRUE(AddTombstone(&keys, "a"));
  EXPECT_FALSE(AddTombstone(&keys, "a"));
  EXPECT_TRUE(AddPut(&keys, "a", 7, 1));
}

TEST(LiveKeysTest, ReplacedAndDeletedVersionsLeaveNoTrace) {
  LiveKeys keys;
  LiveKeys compacted;
  const auto name = [](int i) { return std::string(i % 100 == 0 ? 9000 : i % 70, 'k') + std::to_string(i); };
  for (int i = 0; i < 3000; ++i) AddPut(&keys, name(i), 2, 1, 5);
  for (int i = 0; i < 3000; ++i) {
    if (i % 3 == 0) {
      AddTombstone(&keys, name(i));
      continue;
    }
    AddPut(&keys, name(i), 3, 2, 6);
    AddPut(&compacted, name(i), 3, 2, 6);
  }

  EXPECT_EQ(keys.size(), 2000U);
  EXPECT_EQ(keys.ComputeChecksum(), compacted.ComputeChecksum());
  EXPECT_EQ(keys.ListLeases(), std::set<uint64_t>{6});
  for (int i = 0; i < 3000; ++i) {
    EXPECT_FALSE(keys.IsCurrent({.revision = 2, .key = name(i)}));
    EXPECT_EQ(keys.IsCurrent({.revision = 3, .key = name(i)}), i % 3 != 0);
  }
}

}  // namespace
}  // namespace keyway
