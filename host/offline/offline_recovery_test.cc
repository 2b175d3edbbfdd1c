// SPDX-License-Identifier: Apache-2.0
#include "host/offline/offline_recovery.h"

#include <gtest/gtest.h>

#include "host/offline/testing/stored_member_test_util.h"

namespace keyway::core {
namespace {

class OfflineRecoveryTest : public StoredMemberTest {
 protected:
  RecoveryPlan PlanExport() {
    EXPECT_TRUE(OpenOffline().PlanExport(&error_)) << error_;
    return offline_->plan();
  }
  bool IsForcePending() { return OfflineRecovery::IsForcePending(member_->store.plugin()); }
};

TEST_F(OfflineRecoveryTest, AnIntactMemberLosesNothing) {
  StoreKeys(5);
  AppendPut("only in the log");

  const RecoveryPlan plan = PlanExport();

  EXPECT_EQ(plan.keys, 6u);
  EXPECT_EQ(plan.revisions, 6u);
  EXPECT_EQ(plan.loss.keys + plan.loss.revisions + plan.loss.log_entries, 0u);
  EXPECT_FALSE(plan.loss.is_damaged || plan.LosesMost());
}

TEST_F(OfflineRecoveryTest, CountsDamagedUnreadableAndMissingRecords) {
  StoreKeys(10);
  DamageValue(3);
  Record(5) = "garbage";
  Tables()[kTableRevisions].erase(KeyOfRevision({7}));

  const RecoveryPlan plan = PlanExport();

  EXPECT_EQ(plan.keys, 7u);
  EXPECT_EQ(plan.revisions, 7u);
  EXPECT_EQ(plan.loss.keys, 3u);
  EXPECT_EQ(plan.loss.revisions, 3u);
  EXPECT_TRUE(plan.loss.is_damaged);
  EXPECT_FALSE(plan.LosesMost());
}

TEST_F(OfflineRecoveryTest, LosingMostRevisionsNeedsConsentEvenWithoutAKeyCount) {
  StoreKeys(5);
  Meta(kMetaKeyCount) = EncodeKeyCount({.index = 1, .keys = 1000});  // It is stale.
  for (const int64_t revision : {2, 3, 4}) Tables()[kTableRevisions].erase(KeyOfRevision({revision}));

  const RecoveryPlan plan = PlanExport();

  EXPECT_EQ(plan.loss.keys, 0u);
  EXPECT_EQ(plan.loss.revisions, 3u);
  EXPECT_TRUE(plan.LosesMost());
}

TEST_F(OfflineRecoveryTest, MissingCompactedRecordsNeedConsentWithoutAKeyCount) {
  StoreKeys(10);
  Applied applied = DecodeApplied(Meta(kMetaApplied)).value_or(Applied{});
  applied.compact_revision = applied.revision;
  Meta(kMetaApplied) = EncodeApplied(applied);
  Tables()[kTableMeta].erase(std::string(kMetaKeyCount));
  for (int64_t revision = 2; revision < 11; ++revision) {
    Tables()[kTableRevisions].erase(KeyOfRevision({revision}));
  }

  const RecoveryPlan plan = PlanExport();

  EXPECT_EQ(plan.keys, 1u);
  EXPECT_TRUE(plan.loss.is_uncounted);
  EXPECT_TRUE(plan.LosesMost());
}

TEST_F(OfflineRecoveryTest, AStoreWithoutAnyReadableRecordIsNotRecognized) {
  StoreKeys(5);
  for (auto& [key, value] : Tables()[kTableRevisions]) value = "garbage";
  EXPECT_TRUE(PlanExport().loss.is_unrecognized);

  Meta(kMetaApplied) = "garbage";
  EXPECT_TRUE(PlanExport().loss.is_unrecognized);
}

TEST_F(OfflineRecoveryTest, CountsTheEntriesThatAnOldStoreCannotApply) {
  StoreKeys(2);
  member_->log.entries.clear();
  member_->log.base_index = 99;
  member_->log.base_term = kTerm;
  AppendPut("late");

  const RecoveryPlan plan = PlanExport();

  EXPECT_EQ(plan.loss.log_entries, 97u);
  EXPECT_TRUE(plan.LosesMost());
}

TEST_F(OfflineRecoveryTest, ReportsAMissingLog) {
  StoreKeys(2);
  member_->log.entries.clear();
  member_->log.hard_state = {};

  const RecoveryPlan plan = PlanExport();

  EXPECT_TRUE(plan.loss.is_damaged);
  EXPECT_FALSE(plan.is_whole || plan.LosesMost());
}

TEST_F(OfflineRecoveryTest, AForcedClusterKeepsItsIdsAndItsHistoryAndIsForcedOnce) {
  StoreKeys(3);
  AppendPut("only in the log");
  const Identity identity = member_->self.identity;
  config_.force_new_cluster = true;
  ASSERT_TRUE(IsForcePending());

  ASSERT_TRUE(OpenOffline().PlanForcedCluster(&error_)) << error_;
  ASSERT_TRUE(offline_->Commit(member_->store.plugin(), &error_)) << error_;

  EXPECT_FALSE(IsForcePending());
  ASSERT_EQ(Start(), "");
  EXPECT_EQ(found_.damage, "");
  EXPECT_EQ(member_->self.identity.cluster_id, identity.cluster_id);
  EXPECT_EQ(member_->self.identity.member_id, identity.member_id);
  EXPECT_NE(member_->self.identity.incarnation, identity.incarnation);
  EXPECT_EQ(found_.log.configuration.voters, std::vector{identity.member_id});
  EXPECT_EQ(found_.stored.revision, 5);
  EXPECT_EQ(found_.stored.compact_revision, 0);
  EXPECT_FALSE(IsForcePending());
  config_.force_new_cluster = false;
  ASSERT_EQ(Start(), "");
  EXPECT_TRUE(IsForcePending());
}

TEST_F(OfflineRecoveryTest, ANodeThatWasCreatedWithForceNewClusterNeverActsOnIt) {
  config_.force_new_cluster = true;
  StoreKeys(3);

  EXPECT_FALSE(IsForcePending());
}

TEST_F(OfflineRecoveryTest, ADamagedMemberIsNotForced) {
  StoreKeys(3);
  DamageValue(2);

  EXPECT_FALSE(OpenOffline().PlanForcedCluster(&error_));

  EXPECT_NE(error_.find("keywayctl member recover"), std::string::npos);
}

using UnusedBootstrapTest = StoredMemberTest;

TEST_F(UnusedBootstrapTest, FollowsTheSettingsAndKeepsTheIncarnation) {
  ASSERT_EQ(Start(), "");
  const Identity first = member_->self.identity;

  config_.join_existing = true;
  ASSERT_EQ(Start(), "");
  EXPECT_TRUE(found_.is_waiting);
  EXPECT_EQ(member_->log.last(), 0u);

  config_.join_existing = false;
  config_.cluster_token = "corrected";
  ASSERT_EQ(Start(), "");
  EXPECT_FALSE(found_.is_waiting);
  EXPECT_EQ(member_->log.last(), 1u);
  EXPECT_NE(member_->self.identity.cluster_id, first.cluster_id);
  EXPECT_EQ(member_->self.identity.incarnation, first.incarnation);
}

TEST_F(UnusedBootstrapTest, StaysOnceTheMemberHasSeenAnElection) {
  ASSERT_EQ(Start(), "");
  const Identity first = member_->self.identity;
  member_->log.hard_state.term = 2;
  config_.cluster_token = "another";

  ASSERT_EQ(Start(), "");

  EXPECT_EQ(member_->self.identity.cluster_id, first.cluster_id);
}

}  // namespace
}  // namespace keyway::core
