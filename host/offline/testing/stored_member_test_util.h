// SPDX-License-Identifier: Apache-2.0
//
// A member whose store and log are in memory and outlive the processes that start on them.
#pragma once

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

#include "host/offline/offline_recovery.h"
#include "kernel/engine/salvage.h"
#include "kernel/replica/recovery.h"
#include "kernel/replica/testing/replica_test_util.h"
#include "kernel/state/proposal.h"
#include "keyway/crc32c.h"

namespace keyway::core {

class StoredMemberTest : public testing::Test {
 protected:
  static constexpr uint64_t kTerm = 3;

  StoredMemberTest() {
    config_.name = "a";
    config_.initial_members = {{"a", {"http://a:1"}}, {"b", {"http://b:1"}}, {"c", {"http://c:1"}}};
  }

  // Simulates a new process on the same data.
  void Reopen() {
    offline_.reset();
    auto next = std::make_unique<TestMember>(0, config_);
    next->self.identity = {};
    if (member_ != nullptr) {
      next->store.tables = member_->store.tables;
      next->log.entries = member_->log.entries;
      next->log.hard_state = member_->log.hard_state;
      next->log.base_index = member_->log.base_index;
      next->log.base_term = member_->log.base_term;
      next->log.kept = member_->log.kept;
    }
    member_ = std::move(next);
  }
  // Returns why the start was refused, or an empty text.
  std::string Start() {
    Reopen();
    found_ = {};
    std::string error;
    const bool is_up = Recovery(&member_->self, &member_->state, &member_->engine, member_->log.plugin())
                           .Run(&found_, &error);
    EXPECT_EQ(is_up, error.empty());
    return error;
  }
  OfflineRecovery& OpenOffline() {
    Reopen();
    CoreDeps deps;
    deps.store_plugin = member_->store.plugin().plugin;
    deps.store = member_->store.plugin().table;
    deps.log_plugin = member_->log.plugin().plugin;
    deps.log = member_->log.plugin().table;
    deps.logger = &member_->logger;
    deps.metrics = &member_->registry;
    offline_ = std::make_unique<OfflineRecovery>(config_, deps);
    return *offline_;
  }

  // Bootstraps the member and stores the keys k0, k1 and so on at the revisions 2, 3 and so on.
  void StoreKeys(int count) {
    ASSERT_EQ(Start(), "");
    State& state = member_->state;
    Membership members;
    ASSERT_TRUE(members.Bootstrap(config_.initial_members, config_.cluster_token).ok());
    ASSERT_TRUE(state.ApplyBootstrap(EncodeMembers(members)));
    for (int i = 0; i < count; ++i) {
      member_->Put("k" + std::to_string(i), "the value");
      AppendEntry("");
    }
    const Applied applied{.index = member_->log.last(),
                          .term = kTerm,
                          .revision = state.mvcc->revision(),
                          .digest = state.digest(),
                          .members = State::DigestOfMembers(state.members)};
    std::string error;
    ASSERT_TRUE(member_->engine.WriteNow(std::exchange(state.changes, {}), &error)) << error;
    Meta(kMetaApplied) = EncodeApplied(applied);
    Meta(kMetaKeyCount) = EncodeKeyCount({applied.index, state.mvcc->key_count()});
    member_->log.hard_state = {kTerm, 0, applied.index};
  }
  void AppendEntry(const std::string& data) {
    member_->log.entries.push_back({.index = member_->log.last() + 1,
                                    .term = kTerm,
                                    .crc32c = kw_crc32c(0, data.data(), data.size()),
                                    .data = SharedBytes::Copy(data)});
  }
  // Appends an entry that the store has not applied, and that is not known to be committed.
  void AppendPut(std::string_view key, uint32_t flags = 0) {
    const kw_op put{.kind = KW_OP_PUT, .flags = flags, .key = ToSlice(key)};
    std::string data;
    EncodeTxnProposal({}, {nullptr, &put, nullptr, 0, 1, 0}, &data);
    AppendEntry(data);
  }
  // Turns the store into what format 1 would have written.
  void ConvertToFormat1() {
    for (auto& [key, value] : Tables()[kTableRevisions]) value.resize(value.size() - mvcc::kSealBytes);
    std::string& applied = Meta(kMetaApplied);
    applied.resize(applied.size() - sizeof(uint64_t) - sizeof(uint32_t));
    PutFixed32(&applied, kw_crc32c(0, applied.data(), applied.size()));
    Tables()[kTableMeta].erase(std::string(kMetaFormat));
    Tables()[kTableMeta].erase(std::string(kMetaKeyCount));
  }

  MemoryStore::Tables& Tables() { return member_->store.tables; }
  std::string& Meta(std::string_view key) { return Tables()[kTableMeta][std::string(key)]; }
  std::string& Record(int64_t revision) { return Tables()[kTableRevisions].at(KeyOfRevision({revision})); }
  void DamageValue(int64_t revision) { Record(revision)[Record(revision).find("value")] ^= 1; }

  CoreConfig config_;
  std::unique_ptr<TestMember> member_;
  std::unique_ptr<OfflineRecovery> offline_;
  Recovered found_;
  std::string error_;
};

}  // namespace keyway::core
