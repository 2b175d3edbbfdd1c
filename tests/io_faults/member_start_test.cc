// SPDX-License-Identifier: Apache-2.0
//
// Fails each call to the store and to the log in turn, while a member starts, sends a snapshot or is recovered offline.
#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <string>
#include <tuple>
#include <type_traits>

#include "host/offline/testing/stored_member_test_util.h"
#include "kernel/engine/kept_meta.h"
#include "kernel/replica/snapshot/snapshot_sender.h"
#include "kernel/replica/snapshot/staged_snapshot.h"

namespace keyway::core {
namespace {

// The plugins' functions cannot capture anything.
int calls_until_failure = -1;
int32_t failure_code = KW_OK;
kw_log_salvage salvaged = {};

template <typename Argument>
void FillIfError([[maybe_unused]] Argument argument) {
  if constexpr (std::is_same_v<Argument, kw_error*>) {
    if (argument == nullptr) return;
    argument->code = failure_code;
    argument->text[0] = '!';
  }
}

template <auto kFunction, typename... Arguments>
void MakeFallible(int32_t (**slot)(Arguments...)) {
  static int32_t (*inner)(Arguments...) = nullptr;
  inner = *slot;
  if (inner == nullptr) return;
  *slot = [](Arguments... arguments) -> int32_t {
    if (calls_until_failure-- != 0) return inner(arguments...);
    (FillIfError(arguments), ...);
    return failure_code;
  };
}

template <auto... kFunctions, typename Functions>
void MakeAllFallible(const Functions* table) {
  (MakeFallible<kFunctions>(&(const_cast<Functions*>(table)->*kFunctions)), ...);
}

class MemberFaults : public StoredMemberTest {
 protected:
  // Runs `attempt` on a new member, once for each call that follows its InjectFailure(), and once without a failure.
  void FailEachCall(const std::function<void()>& attempt) {
    for (const int32_t code : {KW_INTERNAL, KW_DATA_LOSS}) {
      failure_code = code;
      calls_until_failure = -1;
      for (int number = 0; calls_until_failure < 0; ++number) {
        SCOPED_TRACE(testing::Message() << "call " << number << " fails with code " << code);
        calls_until_failure = number;
        Erase();
        attempt();
        EXPECT_LT(calls_until_failure, number);
      }
    }
  }
  void InjectFailure() {
    MakeAllFallible<&kw_kv_store::write, &kw_kv_store::sync, &kw_kv_store::view_open, &kw_kv_store::get,
                    &kw_kv_store::cursor_open, &kw_kv_store::cursor_next>(member_->store.plugin().table);
    MakeAllFallible<&kw_log_store::recover, &kw_log_store::append, &kw_log_store::read, &kw_log_store::reset,
                    &kw_log_store::keep, &kw_log_store::recall, &kw_log_store::salvage,
                    &kw_log_store::rebuild>(member_->log.plugin().table);
  }
  void Erase() {
    offline_.reset();
    member_.reset();
    error_.clear();
  }
  bool RunRecovery() {
    found_ = {};
    return Recovery(&member_->self, &member_->state, &member_->engine, member_->log.plugin())
        .Run(&found_, &error_);
  }
  bool Force() {
    return offline_->PlanForcedCluster(&error_) && offline_->Commit(member_->store.plugin(), &error_);
  }
  [[nodiscard]] auto DescribeStart() const {
    return std::tuple(member_->state.digest(), member_->state.is_partial, found_.damage, found_.stored.index,
                      found_.log.hard_state.term, found_.log.base_index + found_.log.entries.size(),
                      member_->store.tables[kTableRevisions]);
  }
  // Leaves the store as after a crash between the receipt of a snapshot and its unpacking.
  void StageRecords() {
    uint64_t count = 0;
    for (const auto& [key, value] : std::exchange(Tables()[kTableRevisions], {})) {
      std::string items(1, static_cast<char>(kTableRevisions)), chunk;
      PutBytes(&items, key);
      PutBytes(&items, value);
      PutFixed32(&chunk, kw_crc32c(0, items.data(), items.size()));
      Tables()[kTableIndex][MakeStagedChunkKey(count++)] = chunk + items;
    }
    Meta(kMetaInstalling) = EncodeUnpackingMark(*DecodeApplied(Meta(kMetaApplied)), count);
    Tables()[kTableMeta].erase(std::string(kMetaApplied));
  }
  // The log then reports that it has lost the entries after the store's, up to `last`.
  void ReopenWithDamagedLog(uint64_t last) {
    Reopen();
    salvaged.hard_state = member_->log.hard_state;
    salvaged.bounds = {member_->log.last() + 1, member_->log.last(), kTerm};
    salvaged.last = last;
    salvaged.last_term = kTerm;
    auto* const table = const_cast<kw_log_store*>(member_->log.plugin().table);
    table->recover = [](kw_plugin*, kw_hard_state*, kw_log_bounds*, kw_error*) -> int32_t {
      return KW_DATA_LOSS;
    };
    table->salvage = [](kw_plugin*, uint64_t, uint64_t, kw_log_salvage* out, kw_error*) -> int32_t {
      *out = salvaged;
      return KW_OK;
    };
    table->rebuild = [](kw_plugin* plugin, kw_error*) -> int32_t {
      static_cast<MemoryLog*>(plugin->self)->entries.clear();
      return KW_OK;
    };
  }

  // Each changes a member with three keys in its store and one in its log, and loses none of them.
  const std::map<std::string, std::function<void()>> conditions_ = {
      {"intact", [] {}},
      {"format 1", [this] { ConvertToFormat1(); }},
      {"staged snapshot", [this] { StageRecords(); }},
      {"unfinished batch", [this] {
         member_->Put("in the log", "");
         EXPECT_TRUE(member_->engine.WriteNow(std::exchange(member_->state.changes, {}), &error_));
       }}};
};

TEST_F(MemberFaults, AFailedStartDoesNotChangeTheNextOne) {
  auto conditions = conditions_;
  conditions["new"] = [this] { Erase(); };
  conditions["forced"] = [this] {
    OpenOffline();
    EXPECT_TRUE(Force()) << error_;
  };
  conditions["rejoining"] = [this] {
    Meta(kMetaSuperseded) = "notice";
    PutFixed64(&Meta(kMetaRejoining), kTerm + 1);
  };
  for (const auto& condition : conditions) {
    SCOPED_TRACE(condition.first);
    const auto prepare = [&] {
      Erase();
      StoreKeys(3);
      AppendPut("in the log");
      condition.second();
      Reopen();
    };
    prepare();
    ASSERT_EQ(Start(), "");
    const auto expected = DescribeStart();

    FailEachCall([&] {
      prepare();
      InjectFailure();
      EXPECT_TRUE(RunRecovery() || !error_.empty());
      EXPECT_EQ(Start(), "");
      EXPECT_EQ(DescribeStart(), expected);
    });
  }
}

TEST_F(MemberFaults, AFailedRecoveryCanBeRepeated) {
  for (const auto& condition : conditions_) {
    SCOPED_TRACE(condition.first);
    FailEachCall([&] {
      StoreKeys(3);
      AppendPut("in the log");
      condition.second();
      OpenOffline();
      InjectFailure();
      if (!Force()) {
        EXPECT_NE(error_, "");
        OpenOffline();
        EXPECT_TRUE(Force()) << error_;
      }
      EXPECT_EQ(Start(), "");
      EXPECT_EQ(found_.damage, "");
      EXPECT_EQ(member_->state.mvcc->key_count(), 4U);
      EXPECT_EQ(found_.log.configuration.voters.size(), 1U);
    });
  }
}

TEST_F(MemberFaults, TheCopyOfADamagedStoreHasEveryIntactRecord) {
  FailEachCall([&] {
    StoreKeys(3);
    DamageValue(3);
    MemoryStore copy;
    OpenOffline();
    InjectFailure();
    const bool is_copied = offline_->PlanExport(&error_) && offline_->Commit(copy.plugin(), &error_);
    EXPECT_TRUE(is_copied ? copy.tables[kTableRevisions].size() == 2 : calls_until_failure < 0);
  });
}

TEST_F(MemberFaults, ADamagedLogIsRebuiltOnlyAfterItsLastEntryIsNoted) {
  FailEachCall([&] {
    StoreKeys(3);
    ReopenWithDamagedLog(9);
    InjectFailure();
    EXPECT_TRUE(RunRecovery() ? found_.log.promised_index == 9 : calls_until_failure < 0) << error_;
    EXPECT_TRUE(!member_->log.entries.empty() || Meta(kMetaLogPromise) == EncodePromise({9, kTerm}));
  });
}

TEST_F(MemberFaults, AStartNamesDamageThatItCannotRepair) {
  const std::map<std::string, std::function<void()>> damages = {
      {"its intact part ends at entry 2", [this] { ReopenWithDamagedLog(2); }},
      {"meta table is corrupt", [this] { Meta(kMetaIdentity) = "garbage"; }},
      {"member list is damaged",
       [this] { Tables()[kTableMembers].erase(std::prev(Tables()[kTableMembers].end())); }},
      {"log entry 4 is corrupt", [this] { member_->log.entries.back().crc32c ^= 1; }}};
  for (const auto& [text, damage] : damages) {
    Erase();
    StoreKeys(3);
    Reopen();
    damage();
    EXPECT_FALSE(RunRecovery()) << text;
    EXPECT_NE(error_.find(text), std::string::npos) << error_;
  }
}

TEST_F(MemberFaults, ADamagedStagedSnapshotIsNeverUsed) {
  for (const uint64_t chunk : {0U, 1U, 2U}) {
    Erase();
    StoreKeys(3);
    StageRecords();
    Tables()[kTableIndex][MakeStagedChunkKey(chunk)].back() ^= 1;

    EXPECT_FALSE(OpenOffline().PlanExport(&error_));
    EXPECT_NE(error_.find("while it received a snapshot"), std::string::npos) << error_;
    EXPECT_EQ(Start(), "");
    EXPECT_TRUE(member_->state.is_partial);
  }
}

TEST_F(MemberFaults, AVolatileStoreFailsIfTheLogCannotKeepItsIdentity) {
  const auto write = [](const kw_kv_op*, size_t) { return true; };
  const kw_kv_op put = {KW_KV_PUT, kTableMeta, ToSlice(kMetaIdentity), ToSlice(kMetaIdentity)};
  FailEachCall([&] {
    Reopen();
    InjectFailure();
    KeptMeta meta(member_->log.plugin().plugin, member_->log.plugin().table);
    const bool is_kept = meta.Restore(write, &error_) && meta.OnWritten(&put, 1, &error_);
    EXPECT_EQ(is_kept, calls_until_failure >= 0);
    EXPECT_EQ(is_kept, !member_->log.kept.empty());
  });

  member_->log.kept.pop_back();
  Reopen();
  EXPECT_FALSE(KeptMeta(member_->log.plugin().plugin, member_->log.plugin().table).Restore(write, &error_));
}

TEST_F(MemberFaults, AFailedReadEndsTheTransferOfASnapshot) {
  FailEachCall([&] {
    member_ = std::make_unique<TestMember>();
    TestMember& leader = *member_;
    leader.MakeRaft({1});
    leader.Lead();
    leader.Put("key");
    ASSERT_TRUE(leader.engine.WriteNow(std::exchange(leader.state.changes, {}), &error_));
    Meta(kMetaApplied) = EncodeApplied({.index = leader.raft->applied_index(),
                                        .term = leader.raft->term(),
                                        .revision = 2,
                                        .digest = leader.state.digest()});
    SnapshotSender sender(&leader.self, leader.raft, &leader.engine, &leader.port, &leader.state);
    InjectFailure();

    sender.Start(2);
    leader.Run();

    EXPECT_EQ(leader.sent.Take().empty(), calls_until_failure < 0);
    EXPECT_EQ(sender.FirstNeeded() == UINT64_MAX, calls_until_failure < 0);
  });
}

}  // namespace
}  // namespace keyway::core
