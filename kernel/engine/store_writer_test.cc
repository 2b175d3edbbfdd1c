// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/store_writer.h"

#include <gtest/gtest.h>

#include <cstdio>
#include <string>
#include <vector>

namespace keyway::core {
namespace {

// An engine that remembers the kinds of operations of each write and can be told to fail.
struct FakeStore {
  std::vector<std::string> writes;
  int syncs = 0;
  bool write_fails = false, sync_fails = false;

  static FakeStore* Of(kw_plugin* plugin) { return static_cast<FakeStore*>(plugin->self); }
  static int32_t Result(bool fails, kw_error* error) {
    if (fails) std::snprintf(error->text, sizeof error->text, "no space");
    return fails ? KW_RESOURCE_EXHAUSTED : KW_OK;
  }
};

class StoreWriterTest : public testing::Test {
 protected:
  StoreWriterTest() {
    plugin_.self = &store_;
    table_.write = [](kw_plugin* plugin, const kw_kv_op* ops, size_t count, kw_error* error) {
      std::string kinds;
      for (size_t i = 0; i < count; ++i) kinds.push_back(ops[i].kind == KW_KV_PUT ? 'p' : 'd');
      FakeStore::Of(plugin)->writes.push_back(kinds);
      return FakeStore::Result(FakeStore::Of(plugin)->write_fails, error);
    };
    table_.sync = [](kw_plugin* plugin, kw_error* error) {
      ++FakeStore::Of(plugin)->syncs;
      return FakeStore::Result(FakeStore::Of(plugin)->sync_fails, error);
    };
  }
  static SharedBytes Record() { return mvcc::EncodeSealed({"key", "value", 3, 3, 1}); }
  static StoreBatch OnePut() {
    StoreBatch batch;
    batch.Put(kTableMeta, "key", SharedBytes::Copy("value"));
    return batch;
  }

  FakeStore store_;
  kw_plugin plugin_{};
  kw_kv_store table_{};
  StoreWriter writer_{&plugin_, &table_, /*ops_per_call=*/4};
  std::string error_;
};

// The compaction may be of the same entry as the put.
TEST_F(StoreWriterTest, DeletesVersionsBehindAllChanges) {
  StoreBatch batch;
  batch.DeleteRecords({{.main = 2}, {.main = 3}});
  batch.PutRecord({.main = 3}, Record());

  EXPECT_TRUE(writer_.Write(batch, &error_));

  EXPECT_EQ(store_.writes, std::vector<std::string>{"pdd"});
  EXPECT_EQ(store_.syncs, 1);
}

// A disk that writes 500 kB/s would hold a call with all of it longer than a broken plugin may take.
TEST_F(StoreWriterTest, WritesManyBytesInSeveralCalls) {
  const std::string value(3u << 20, 'v');
  StoreBatch batch = OnePut();
  for (int sub = 0; sub < 12; ++sub) {
    batch.PutRecord({.main = 5, .sub = sub}, mvcc::EncodeSealed({"key", value, 5, 5, 1}));
  }

  EXPECT_TRUE(writer_.Write(batch, &error_));

  EXPECT_EQ(store_.writes, (std::vector<std::string>{"pp", "pp", "pp", "pp", "pp", "ppp"}));
}

TEST_F(StoreWriterTest, WritesAFullBatchInFourSteps) {
  const std::string value(400u << 10, 'v');
  StoreBatch batch = OnePut();
  for (int sub = 0; sub < 11; ++sub) {
    batch.PutRecord({.main = 5, .sub = sub}, mvcc::EncodeSealed({"key", value, 5, 5, 1}));
  }

  EXPECT_TRUE(writer_.Write(batch, &error_));

  EXPECT_EQ(store_.writes, (std::vector<std::string>{"ppp", "ppp", "ppp", "ppp"}));
  EXPECT_EQ(store_.syncs, 4);
}

TEST_F(StoreWriterTest, WritesManyRecordsInSeveralCalls) {
  StoreBatch batch = OnePut();
  for (int sub = 0; sub < 9; ++sub) batch.PutRecord({.main = 5, .sub = sub}, Record());
  batch.DeleteRecords({{.main = 2}});

  EXPECT_TRUE(writer_.Write(batch, &error_));

  EXPECT_EQ(store_.writes, (std::vector<std::string>{"pppp", "pppp", "pdp"}));
  EXPECT_EQ(store_.syncs, 3);
}

TEST_F(StoreWriterTest, FailsEverythingAfterAFailedWrite) {
  store_.write_fails = true;
  EXPECT_FALSE(writer_.Write(OnePut(), &error_));
  EXPECT_EQ(error_, "no space");
  store_.write_fails = false;
  error_.clear();

  EXPECT_FALSE(writer_.Write(OnePut(), &error_));

  EXPECT_EQ(error_, "no space");
  EXPECT_EQ(store_.writes.size(), 1u);
  EXPECT_EQ(store_.syncs, 0);
}

TEST_F(StoreWriterTest, FailsEverythingAfterAFailedSync) {
  store_.sync_fails = true;
  EXPECT_FALSE(writer_.Write(OnePut(), &error_));
  store_.sync_fails = false;

  EXPECT_FALSE(writer_.Write(OnePut(), &error_));

  EXPECT_EQ(store_.writes.size(), 1u);
  EXPECT_EQ(store_.syncs, 1);
}

}  // namespace
}  // namespace keyway::core
