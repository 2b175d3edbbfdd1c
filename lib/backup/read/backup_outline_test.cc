// SPDX-License-Identifier: Apache-2.0
#include "backup/read/backup_outline.h"

#include <gtest/gtest.h>

namespace keyway {
namespace {

constexpr uint64_t kProvisionalId = 7;

BackupOutline OutlineHistory(uint64_t id, int64_t revision) {
  return {.revision = revision, .history = {{.id = id, .derived_id = kProvisionalId}}, .member_ids = {"a"}};
}

TEST(BackupOutline, OnlyTheSameOrALaterRevisionSupersedes) {
  EXPECT_TRUE(CheckSupersedes(OutlineHistory(1, 20), OutlineHistory(1, 20)).ok());
  EXPECT_TRUE(CheckSupersedes(OutlineHistory(1, 21), OutlineHistory(1, 20)).ok());
  EXPECT_FALSE(CheckSupersedes(OutlineHistory(1, 19), OutlineHistory(1, 20)).ok());
}

TEST(BackupOutline, AClusterThatStartedEmptyAgainIsAnotherOneDespiteItsMemberIds) {
  EXPECT_FALSE(CheckSupersedes(OutlineHistory(2, 500), OutlineHistory(1, 20)).ok());
  EXPECT_FALSE(CheckSupersedes(OutlineHistory(kProvisionalId, 500), OutlineHistory(1, 20)).ok());
  EXPECT_TRUE(CheckSupersedes(OutlineHistory(1, 500), OutlineHistory(kProvisionalId, 20)).ok());
}

TEST(BackupOutline, ARestoredClusterSupersedesOnlyTheRevisionsThatItKept) {
  BackupOutline restored = OutlineHistory(1, 1'000'000'020);
  restored.history.push_back({.id = 2, .derived_id = 3, .fork_revision = 20});
  restored.member_ids = {"b"};
  EXPECT_TRUE(CheckSupersedes(restored, OutlineHistory(1, 20)).ok());
  EXPECT_FALSE(CheckSupersedes(restored, OutlineHistory(1, 21)).ok());
  EXPECT_FALSE(CheckSupersedes(OutlineHistory(1, 2'000'000'000), restored).ok());
}

TEST(BackupOutline, WithoutAHistoryTheBackupsMustShareAMember) {
  const BackupOutline etcd = {.revision = 20, .member_ids = {"a", "b"}};
  EXPECT_TRUE(CheckSupersedes(OutlineHistory(1, 30), etcd).ok());
  EXPECT_TRUE(CheckSupersedes({.revision = 30, .member_ids = {"b", "c"}}, etcd).ok());
  EXPECT_FALSE(CheckSupersedes({.revision = 30, .member_ids = {"c"}}, etcd).ok());
  EXPECT_FALSE(CheckSupersedes({.revision = 10, .member_ids = {"a"}}, etcd).ok());
}

TEST(BackupOutline, AnEmptyBackupSupersedesOnlyAnEmptyOne) {
  BackupOutline empty = OutlineHistory(1, 30);
  empty.is_empty = true;
  EXPECT_FALSE(CheckSupersedes(empty, OutlineHistory(1, 20)).ok());
  EXPECT_TRUE(CheckSupersedes(empty, empty).ok());
}

}  // namespace
}  // namespace keyway
