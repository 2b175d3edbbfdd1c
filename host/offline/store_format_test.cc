// SPDX-License-Identifier: Apache-2.0
//
// Format marks and the migration from format 1. tests/integration/storage/test_stored_data.py opens data of the real releases.
#include <gtest/gtest.h>

#include "host/offline/state_import.h"
#include "host/offline/testing/stored_member_test_util.h"
#include "kernel/engine/format1.h"
#include "keyway/formats.h"

namespace keyway::core {
namespace {

using StoreFormatTest = StoredMemberTest;

TEST_F(StoreFormatTest, AStoreWithoutAMarkIsFormat2AndGetsOne) {
  StoreKeys(3);
  const MemoryStore::Tables marked = Tables();
  EXPECT_EQ(DecodeFormat(Meta(kMetaFormat)), 2u);
  Tables()[kTableMeta].erase(std::string(kMetaFormat));

  EXPECT_EQ(Start(), "");

  EXPECT_EQ(Tables(), marked);
}

TEST_F(StoreFormatTest, ANewerFormatIsRefusedByNameAndLeftUntouched) {
  StoreKeys(3);
  Meta(kMetaFormat) = EncodeFormat(kStoreFormat + 1);
  Meta(kMetaApplied) = "a layout of the future";
  const MemoryStore::Tables before = Tables();
  const std::string refusal = "the store has format " + std::to_string(kStoreFormat + 1);

  EXPECT_TRUE(Start().starts_with(refusal));
  EXPECT_FALSE(OpenOffline().PlanNewCluster({}, &error_));
  EXPECT_TRUE(std::exchange(error_, "").starts_with(refusal));
  EXPECT_FALSE(OpenOffline().PlanExport(&error_));
  EXPECT_TRUE(std::exchange(error_, "").starts_with(refusal));
  EXPECT_FALSE(OfflineRecovery::IsForcePending(member_->store.plugin()));
  EXPECT_FALSE(StateImport(&member_->self, &member_->engine, member_->log.plugin()).Begin(&error_));
  EXPECT_TRUE(error_.starts_with(refusal));
  EXPECT_EQ(Tables(), before);
}

TEST_F(StoreFormatTest, AMigrationCanStopAfterAnyBatch) {
  StoreKeys(10);
  Tables()[kTableMeta].erase(std::string(kMetaKeyCount));
  const MemoryStore::Tables format2 = Tables();
  for (int batches = 0; batches < 4; ++batches) {
    Tables() = format2;
    ConvertToFormat1();
    int left = batches;
    const auto write = [&](const StoreBatch& batch, std::string* error) {
      return left-- > 0 && member_->engine.WriteNow(batch, error);
    };
    const Applied applied = DecodeApplied(Meta(kMetaApplied)).value_or(Applied{});
    ASSERT_FALSE(MigrateFormat1(member_->store.plugin(), applied, "", 3, write, &error_));
    ASSERT_EQ(Tables()[kTableMeta].contains(kMetaMigrating), batches > 0);
    ASSERT_TRUE(OpenOffline().PlanExport(&error_)) << error_;
    EXPECT_EQ(offline_->plan().keys, 10u);

    EXPECT_EQ(Start(), "") << batches;

    EXPECT_EQ(found_.damage, "");
    EXPECT_EQ(member_->state.mvcc->key_count(), 10u);
    EXPECT_EQ(Tables(), format2) << batches;
  }
}

// Sealing the changed value would make it look intact from then on.
TEST_F(StoreFormatTest, ADamagedStoreOfFormat1IsNotMigrated) {
  StoreKeys(3);
  ConvertToFormat1();
  DamageValue(3);
  const MemoryStore::Tables before = Tables();

  EXPECT_TRUE(Start().starts_with("the store has format 1 and is damaged"));

  EXPECT_EQ(Tables(), before);
}

TEST_F(StoreFormatTest, AStartThatIsRefusedForAnotherReasonDoesNotMigrate) {
  StoreKeys(3);
  ConvertToFormat1();
  const MemoryStore::Tables before = Tables();
  member_->log.entries.resize(2);

  EXPECT_NE(Start().find("the log ends at"), std::string::npos);

  EXPECT_EQ(Tables(), before);
}

TEST_F(StoreFormatTest, DamageToFormat2IsNeverTakenForFormat1) {
  StoreKeys(3);
  Tables()[kTableMeta].erase(std::string(kMetaFormat));
  const std::string applied = Meta(kMetaApplied);
  for (size_t size = 0; size <= applied.size(); ++size)
    EXPECT_FALSE(IsFormat1Applied(applied.substr(0, size)));
  for (auto& [key, value] : Tables()[kTableRevisions]) value.resize(value.size() - mvcc::kSealBytes);
  const MemoryStore::Table records = Tables()[kTableRevisions];

  EXPECT_EQ(Start(), "");

  EXPECT_NE(found_.damage, "");
  EXPECT_EQ(member_->state.mvcc->key_count(), 0u);
  EXPECT_EQ(Tables()[kTableRevisions], records);
}

// The second entry needs the old value, which only the store has.
TEST_F(StoreFormatTest, ARecoveryReadsFormat1WithoutChangingItAndMigratesOnCommit) {
  StoreKeys(3);
  ConvertToFormat1();
  AppendPut("new");
  AppendPut("k0", KW_PUT_IGNORE_VALUE);
  const MemoryStore::Tables before = Tables();

  ASSERT_TRUE(OpenOffline().PlanNewCluster({}, &error_)) << error_;

  EXPECT_EQ(Tables(), before);
  EXPECT_EQ(offline_->plan().keys, 4u);
  EXPECT_FALSE(offline_->plan().loss.is_damaged);
  ASSERT_TRUE(offline_->Commit(member_->store.plugin(), &error_)) << error_;
  EXPECT_NE(Record(6).find("the value"), std::string::npos);
  EXPECT_EQ(Start(), "");
  EXPECT_EQ(found_.damage, "");
  EXPECT_EQ(member_->state.mvcc->key_count(), 4u);
}

TEST(Format1Entry, KeepsACompareTargetAbove127InOneByte) {
  std::string body(16, '\0');
  // The kind, "not plain", one compare and no operations; then target, relation, key, end and number.
  body += std::string("\x01\x00\x01\x00\x00\xc8\x81\x01k\x00\x05", 11);
  std::string entry;
  PutFixed32(&entry, static_cast<uint32_t>(body.size()));
  entry += body;
  Arena arena;
  Proposal proposal;

  ASSERT_TRUE(ProposalReader(entry).Next(&arena, &proposal));

  EXPECT_EQ(proposal.txn.cmps[0].target, 200u);
  EXPECT_EQ(proposal.txn.cmps[0].relation, 129u);
  EXPECT_EQ(proposal.txn.cmps[0].number, 5);
}

}  // namespace
}  // namespace keyway::core
