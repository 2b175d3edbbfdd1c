// SPDX-License-Identifier: Apache-2.0
#include "host/offline/state_import.h"

#include <gtest/gtest.h>

#include "host/common/channel.h"
#include "host/common/record_limit.h"
#include "host/offline/bulk_load.h"
#include "kernel/replica/recovery.h"
#include "kernel/replica/snapshot/snapshot.h"
#include "kernel/replica/testing/replica_test_util.h"

namespace keyway::core {
namespace {

using protocol::Encode;

std::string Head(std::string name, int64_t revision, int64_t compact_revision,
                 uint64_t cluster_version = kClusterVersionOldest) {
  return Encode(protocol::Head{std::move(name), revision, compact_revision, true, 9, cluster_version, revision});
}

std::string Version(std::string_view key, int64_t revision, uint64_t sub = 0) {
  const SharedBytes record = mvcc::EncodeRecord({.key = key,
                                                 .value = "v",
                                                 .create_revision = revision,
                                                 .mod_revision = revision,
                                                 .version = 1,
                                                 .lease = 7});
  return Encode(protocol::Record{revision, sub, false, record.view()});
}

std::string Root() { return Encode(protocol::User{"root", "$2a$", false, {"root"}}); }

std::vector<std::string> Backup(const std::string& name = "b") {
  return {Head(name, 9, 4),   Encode(protocol::Lease{7, 60, 20}), Root(), Version("a", 3), Version("b", 5),
          Version("c", 5, 1), Encode(protocol::Record{6, 0, true, "a"}), "e"};
}

class StateImportTest : public testing::Test {
 protected:
  static std::unique_ptr<TestMember> New(const std::string& name) {
    CoreConfig config;
    config.name = name;
    config.initial_members = {{"a", {"http://a:1"}}, {"b", {"http://b:1"}}};
    config.random_seed = name[0];
    auto member = std::make_unique<TestMember>(0, config);
    member->self.identity = {};
    return member;
  }
  // Returns why it was refused; empty: it was not.
  static std::string Import(TestMember* member, const std::vector<std::string>& items,
                            const protocol::Adopt* maybe_adoption = nullptr) {
    StateImport import(&member->self, &member->engine, member->log.plugin(), maybe_adoption);
    std::string error;
    if (!import.Begin(&error)) return error;
    for (const std::string& item : items) {
      if (!import.Take(item, &error)) return error;
    }
    return import.is_done() ? "" : "not done";
  }
  static std::string Start(TestMember* member, Recovered* found) {
    std::string error;
    Recovery recovery(&member->self, &member->state, &member->engine, member->log.plugin());
    (void)recovery.Run(found, &error);
    return error;
  }
};

TEST_F(StateImportTest, AllMembersBeginWithTheSame) {
  const std::unique_ptr<TestMember> members[] = {New("a"), New("b")};
  Recovered found[2];

  for (int i : {0, 1}) {
    ASSERT_EQ(Import(members[i].get(), Backup()), "");
    ASSERT_EQ(Start(members[i].get(), &found[i]), "");
  }

  const State &a = members[0]->state, &b = members[1]->state;
  EXPECT_EQ(found[0].damage, "");
  EXPECT_EQ(a.digest(), b.digest());
  EXPECT_EQ(members[0]->self.identity.cluster_id, members[1]->self.identity.cluster_id);
  EXPECT_NE(members[0]->self.identity.member_id, members[1]->self.identity.member_id);
  EXPECT_EQ(found[0].log.configuration.voters.size(), 2u);
  EXPECT_EQ(found[0].log.applied, found[1].log.base_index);
  EXPECT_EQ(a.mvcc->revision(), 9);
  EXPECT_EQ(a.mvcc->compact_revision(), 4);
  EXPECT_EQ(a.mvcc->key_count(), 2u);
  EXPECT_EQ(a.leases->GrantedTtl(7), 60);
  EXPECT_EQ(a.leases->Checkpoint(7), 20);
  EXPECT_TRUE(a.users.is_enabled());
  EXPECT_EQ(a.users.FindUser("root")->secret, "$2a$");
}

TEST_F(StateImportTest, AllMembersRecordTheSameForkOfTheBackupsHistory) {
  const std::string head = Encode(protocol::Head{"b", 1009, 1009, true, 9, std::to_underlying(ReplayGate::kHistoryRecord), 9});
  const std::string rule =
      Encode(protocol::Rule{KW_RULE_HISTORY, kHistoryRuleName, EncodeHistory({{.id = 7, .kind = ForkKind::kBootstrap}})});
  const std::unique_ptr<TestMember> members[] = {New("a"), New("b")};
  for (const auto& member : members) {
    Recovered found;
    ASSERT_EQ(Import(member.get(), {head, rule, "e"}), "");
    ASSERT_EQ(Start(member.get(), &found), "");
    EXPECT_EQ(found.damage, "");
  }

  EXPECT_EQ(members[0]->state.digest(), members[1]->state.digest());
  const HistoryRecord history = ReadHistory(members[0]->state, 0);
  ASSERT_EQ(history.size(), 2U);
  EXPECT_EQ(history[1].kind, ForkKind::kRestore);
  EXPECT_EQ(history[1].start_revision, 1009);
  EXPECT_EQ(FindLastSharedRevision(history, 7), 9);
}

TEST_F(StateImportTest, AnAdoptedEtcdKeepsItsTermAndItsRequestsAreCommittedEntries) {
  const std::string head = Head("b", 9, 4);
  protocol::Adopt etcd = {.cluster_id = 77,
                          .term = 12,
                          .members = {{.id = 1, .has_started = true}, {.id = 2, .client_urls = {"http://b:2"}}},
                          .entries = {{31, "\x3a\x02\x08\x05"}}};  // A compaction.
  const std::unique_ptr<TestMember> member = New("a");
  Recovered found;

  ASSERT_EQ(Import(member.get(), {head, Root(), "e"}, &etcd), "");
  ASSERT_EQ(Start(member.get(), &found), "");

  EXPECT_EQ(member->self.identity.cluster_id, 77U);
  EXPECT_EQ(member->state.members.Find(2)->name, "");
  EXPECT_EQ(member->state.members.Find(2)->client_urls, std::vector<std::string>{"http://b:2"});
  EXPECT_EQ(found.log.hard_state.term, 12U);
  ASSERT_EQ(found.log.entries.size(), 1U);
  EXPECT_EQ(found.log.hard_state.commit, found.log.entries[0].index);
  EXPECT_EQ(ReadHistory(member->state, 0).front().kind, ForkKind::kRestore);
  etcd.entries[0].second = "\x7a\x01x";
  EXPECT_TRUE(Import(New("a").get(), {head, "e"}, &etcd).starts_with("entry 31 of etcd's WAL is"));
}

TEST_F(StateImportTest, AnItemThatASnapshotCannotCarryIsRefusedByName) {
  const std::string large(kImportedItemBytesMax, 'v');
  const auto make_record = [&large](std::string_view key, int64_t revision, size_t value_bytes) {
    const SharedBytes record = mvcc::EncodeRecord({.key = key,
                                                   .value = std::string_view(large).substr(0, value_bytes),
                                                   .create_revision = revision,
                                                   .mod_revision = revision,
                                                   .version = 1});
    return Encode(protocol::Record{revision, 0, false, record.view()});
  };
  const auto import = [](const std::string& item) { return Import(New("a").get(), {Head("b", 9, 0), item, "e"}); };
  constexpr size_t kOtherFieldsBytes = 14;
  EXPECT_TRUE(import(make_record("\n", 3, large.size() - kOtherFieldsBytes + 1)).starts_with("the key \"\\n\" takes"));
  EXPECT_TRUE(import(Encode(protocol::Role{"wide", {{0, large, ""}}})).starts_with("the role \"wide\" takes"));
  const std::string keyway_head = Head("b", 9, 0, kClusterVersionOldest + 1);
  EXPECT_EQ(Import(New("a").get(), {keyway_head, make_record("a", 3, large.size()), "e"}), "");

  // The largest record follows a chunk that is almost full.
  const std::unique_ptr<TestMember> member = New("a");
  ASSERT_EQ(Import(member.get(), {Head("b", 9, 0), make_record("a", 2, kSnapshotChunkBytes - 1000),
                                  make_record("b", 3, large.size() - kOtherFieldsBytes), "e"}),
            "");
  SnapshotReader reader(member->engine.store(), kSnapshotChunkBytes);
  std::string chunk;
  bool is_last = false;
  ASSERT_TRUE(reader.Open() && reader.Next(&chunk, &is_last));
  EXPECT_GT(chunk.size(), large.size());
  EXPECT_LE(chunk.size(), kRequestBytesMax + kFrameSlackBytes);
}

// They would take each other for one cluster, and differ.
TEST_F(StateImportTest, AnotherBackupIsAnotherCluster) {
  const std::unique_ptr<TestMember> members[] = {New("a"), New("b"), New("a")};
  Recovered found;

  ASSERT_EQ(Import(members[0].get(), Backup("one")), "");
  ASSERT_EQ(Import(members[1].get(), Backup("other")), "");
  ASSERT_EQ(Start(members[2].get(), &found), "");

  EXPECT_NE(members[0]->self.identity.cluster_id, members[1]->self.identity.cluster_id);
  EXPECT_NE(members[0]->self.identity.cluster_id, members[2]->self.identity.cluster_id);
}

TEST_F(StateImportTest, NothingIsOverwritten) {
  const std::unique_ptr<TestMember> member = New("a");
  ASSERT_EQ(Import(member.get(), Backup()), "");
  const MemoryStore::Tables before = member->store.tables;

  EXPECT_NE(Import(member.get(), Backup()).find("Restore into an empty directory"), std::string::npos);

  EXPECT_EQ(member->store.tables, before);
}

TEST_F(StateImportTest, NobodyStartsWithAPartOfIt) {
  const std::unique_ptr<TestMember> member = New("a");
  std::vector<std::string> items = Backup();
  items.pop_back();
  Recovered found;

  EXPECT_EQ(Import(member.get(), items), "not done");

  EXPECT_NE(Start(member.get(), &found).find("was interrupted"), std::string::npos);
}

// Supplies 40 keys of about 1 MB, which fill several batches, and then `last` unless it is empty.
std::string LoadLargeBackup(TestMember* member, const StorePlugin& store, const std::string& last) {
  StateImport import(&member->self, &member->engine, member->log.plugin());
  int64_t revision = 0;
  const auto next = [&](std::string* item) {
    ++revision;
    *item = revision == 1    ? Head("b", 41, 0)
            : revision <= 41 ? Version(std::string(1'000'000, 'k') + std::to_string(revision), revision)
                             : last;
    return !item->empty();
  };
  std::string error;
  const bool is_loaded = import.Begin(&error) && LoadItems(next, &import, store, &error);
  EXPECT_EQ(is_loaded, import.is_done());
  return error;
}

TEST_F(StateImportTest, ALoadWritesEveryBatch) {
  const std::unique_ptr<TestMember> member = New("a");
  Recovered found;

  ASSERT_EQ(LoadLargeBackup(member.get(), member->engine.store(), "e"), "");

  EXPECT_EQ(member->store.tables[kTableRevisions].size(), 40u);
  ASSERT_EQ(Start(member.get(), &found), "");
  EXPECT_EQ(found.damage, "");
}

TEST_F(StateImportTest, ALoadFailsIfALaterItemIsMissingOrInvalid) {
  for (const auto& [last, reason] : {std::pair("", "is incomplete"), std::pair("?", "invalid item")}) {
    const std::unique_ptr<TestMember> member = New("a");
    Recovered found;

    EXPECT_NE(LoadLargeBackup(member.get(), member->engine.store(), last).find(reason), std::string::npos);

    EXPECT_NE(Start(member.get(), &found).find("was interrupted"), std::string::npos);
  }
}

TEST_F(StateImportTest, ALoadFailsIfABatchCannotBeMadeDurable) {
  const std::unique_ptr<TestMember> member = New("a");
  kw_kv_store failing = *member->engine.store().table;
  failing.sync = [](kw_plugin*, kw_error*) -> int32_t { return KW_INTERNAL; };
  Recovered found;

  EXPECT_NE(LoadLargeBackup(member.get(), {member->engine.store().plugin, &failing}, "e"), "");

  EXPECT_NE(Start(member.get(), &found).find("was interrupted"), std::string::npos);
}

// Restores 3,000 keys with several versions each, deletes and transactions, which need several checkpoint batches.
class ImportedIndexTest : public StateImportTest {
 protected:
  static constexpr int64_t kLastRevision = 10'000;

  static std::unique_ptr<TestMember> Restore(uint64_t checkpoint_after, int64_t compact_revision,
                                             uint64_t cluster_version = kClusterVersionNewest) {
    CoreConfig config;
    config.name = "a";
    config.initial_members = {{"a", {"http://a:1"}}};
    config.index_checkpoint_after = checkpoint_after;
    config.steps.index_segment_bytes = 128;
    auto member = std::make_unique<TestMember>(0, config);
    // The revision was bumped beyond the last record.
    std::vector<std::string> items = {Head("b", kLastRevision + 50, compact_revision, cluster_version),
                                      Encode(protocol::Lease{7, 60, 20})};
    for (int64_t revision = 2; revision <= kLastRevision; ++revision) {
      items.push_back(Version("key" + std::to_string(revision * 7 % 3000), revision));
      if (revision % 5 != 0) continue;
      items.push_back(Encode(protocol::Record{revision, 1, true, "key" + std::to_string((revision - 1) * 7 % 3000)}));
    }
    items.emplace_back("e");
    EXPECT_EQ(Import(member.get(), items), "");
    return member;
  }
  static std::string EncodeIndex(const State& state) {
    mvcc::SegmentEncoder encoder(state.mvcc->index(), {});
    EXPECT_TRUE(encoder.AppendThrough({.is_last = true}, size_t{1} << 30));
    return encoder.bytes();
  }
};

TEST_F(ImportedIndexTest, TheFirstStartReadsNoRecordAndGetsTheStateOfAScan) {
  for (const int64_t compact_revision : {int64_t{0}, int64_t{5000}, kLastRevision + 50}) {
    SCOPED_TRACE(compact_revision);
    const std::unique_ptr<TestMember> indexed = Restore(100, compact_revision), scanned = Restore(0, compact_revision);
    EXPECT_EQ(indexed->store.tables[kTableRevisions], scanned->store.tables[kTableRevisions]);
    indexed->store.tables[kTableRevisions].clear();  // A start that read them would report damage.
    Recovered loaded, read;

    ASSERT_EQ(Start(indexed.get(), &loaded), "");
    ASSERT_EQ(Start(scanned.get(), &read), "");

    EXPECT_EQ(loaded.index_checkpoint.status, FoundIndexCheckpoint::Status::kLoaded);
    EXPECT_EQ(read.index_checkpoint.status, FoundIndexCheckpoint::Status::kAbsent);
    EXPECT_EQ(loaded.damage + read.damage, "");
    EXPECT_EQ(indexed->state.digest(), scanned->state.digest());
    EXPECT_EQ(indexed->state.mvcc->BoundRecords(), scanned->state.mvcc->BoundRecords());
    // The records that the backup's compaction has left are still known, so the member deletes them.
    StateDigest compacted;
    scanned->state.mvcc->DropCompacted(compact_revision, [&compacted](std::span<const mvcc::Revision> dropped) {
      for (const mvcc::Revision revision : dropped) compacted.Add(revision);
    });
    EXPECT_EQ(loaded.index_checkpoint.compacted_digest, compacted.value());
    EXPECT_EQ(EncodeIndex(indexed->state), EncodeIndex(scanned->state));
  }
}

TEST_F(ImportedIndexTest, ASmallStoreAndAnOldClusterVersionGetNoCheckpoint) {
  EXPECT_TRUE(Restore(10 * kLastRevision, 0)->store.tables[kTableIndex].empty());
  EXPECT_TRUE(Restore(100, 0, std::to_underlying(ReplayGate::kIndexCheckpoints) - 1)->store.tables[kTableIndex].empty());
}

TEST_F(StateImportTest, RefusesWhatTheStateCouldNotHold) {
  const std::string head = Head("b", 9, 4);
  for (const std::vector<std::string>& items : std::vector<std::vector<std::string>>{
           {Version("a", 3)},  // No head.
           {head, head},
           {Head("b", 3, 4)},                         // Compacted beyond its end.
           {head, Version("a", 10)},                  // Beyond its end.
           {head, Version("a", 3), Version("b", 3)},  // The same revision twice.
           {head, Encode(protocol::Record{3, 0, false, "no record"})},
           {head, Encode(protocol::Record{3, 0, true, ""})},
           {head, "?"}}) {
    EXPECT_NE(Import(New("a").get(), items), "") << items.back();
  }
  EXPECT_NE(Import(New("c").get(), Backup()).find("does not name this node"), std::string::npos);
}

}  // namespace
}  // namespace keyway::core
