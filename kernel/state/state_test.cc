// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/state.h"

#include <gtest/gtest.h>

#include <map>
#include <string>

#include "kernel/base/coding.h"
#include "kernel/mvcc/txn_run.h"
#include "kernel/state/store_format.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

using Tables = std::map<std::pair<uint32_t, std::string>, std::string>;

void Put(State* state, std::string_view key, std::string_view value, int64_t lease = 0) {
  const kw_op op = {.kind = KW_OP_PUT, .key = ToSlice(key), .value = ToSlice(value), .lease = lease};
  const kw_txn txn = {.then_ops = &op, .then_count = 1};
  mvcc::TxnRun run(state->mvcc.get(), txn, nullptr);
  ASSERT_EQ(run.Step(100), mvcc::Progress::kDone);
  ASSERT_TRUE(run.outcome().ok());
}

// As the engine has them after a write.
Tables Written(const State& state) {
  Tables tables;
  std::string memory;
  for (const kw_kv_op& op : state.changes.Ops(&memory)) {
    tables[{op.table, std::string(ToView(op.key))}] = ToView(op.value);
  }
  return tables;
}

mvcc::Options Small() { return {.cache_bytes = 1000, .recent_bytes = 1000}; }

// Another member, or this one after a restart: it has the same, and its digest says so.
TEST(State, WhatWasSavedIsRestored) {
  State state(Small());
  ASSERT_TRUE(state.leases->Grant(7, 60, 0).ok());
  state.SaveLease(7, state.LeaseValue(7), true);
  state.ApplyLeaseCheckpoint(7, 25);
  ASSERT_TRUE(state.ApplyAlarm(KW_ALARM_ACTIVATE, {KW_ALARM_NO_SPACE, 7}));
  ASSERT_TRUE(state.ApplyAuthChange({.kind = auth::ChangeKind::kAddRole, .role = "r"}).ok());
  Put(&state, "a", "1", 7);
  Put(&state, "b", "2");
  while (state.CollectChanges(1)) {
  }

  State restored(Small());
  for (const auto& [at, value] : Written(state)) {
    ASSERT_TRUE(restored.Restore(at.first, at.second, value, &restored.members, &restored.users)) << at.first;
  }
  restored.mvcc->FinishRestore(state.mvcc->revision(), 0, true);

  EXPECT_EQ(restored.digest(), state.digest());
  EXPECT_EQ(restored.mvcc->key_count(), 2u);
  EXPECT_EQ(restored.leases->Checkpoint(7), 25);
  std::vector<std::string> keys;
  restored.leases->attached_keys().KeysFrom(7, {}, 10, &keys);
  EXPECT_EQ(keys, (std::vector<std::string>{"a"}));
}

TEST(State, ADamagedItemIsRefused) {
  State state(Small());
  Put(&state, "a", "1");
  state.CollectChanges(10);
  for (auto& [at, value] : Written(state)) {
    std::string damaged = value;
    damaged[damaged.size() / 2] ^= 1;
    State restored(Small());
    EXPECT_FALSE(restored.Restore(at.first, at.second, damaged, &restored.members, &restored.users));
  }
}

// Earlier releases wrote the id of the cluster into it.
TEST(StoreFormat, ThePointOfTheLogIsReadWithTheClusterInIt) {
  std::string bytes = EncodeApplied({.index = 7, .term = 3, .revision = 9, .digest = 5, .members = 6});
  bytes.replace(33, 8, 8, '\x5a');
  bytes.resize(bytes.size() - 4);
  PutFixed32(&bytes, kw_crc32c(0, bytes.data(), bytes.size()));

  const std::optional<Applied> applied = DecodeApplied(bytes);

  ASSERT_TRUE(applied.has_value());
  EXPECT_EQ(applied->revision, 9);
  EXPECT_EQ(applied->digest, 5u);
  EXPECT_EQ(applied->members, 6u);
}

}  // namespace
}  // namespace keyway::core
