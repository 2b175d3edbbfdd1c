// SPDX-License-Identifier: Apache-2.0
//
// Generates the batches of the storage workload, and models the store's content after each of them.
#pragma once

#include <array>
#include <map>
#include <optional>
#include <random>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/kv_store.h"

namespace keyway::validator {

// These follow kernel/base/limits.h and kernel/engine. A write has 131072 records at most, but a compaction's batch has as
// many deletes and some other ops.
inline constexpr size_t kKernelBatchOps = 140'000;
inline constexpr uint64_t kKernelValueBytesMax = 36 << 20;
inline constexpr size_t kKernelReadCount = 256;  // Keys in a get, and pairs in a cursor_next.
inline constexpr uint32_t kRecordTable = 1;

// The bytes depend only on the arguments, and do not compress.
std::string RandomBytes(uint64_t seed, size_t count);

// Records are the bulk of a store. They have ascending keys, like the kernel's revisions.
enum BatchShape {
  kSmall,         // Random ops in all tables: none, one, several of one kind, or a mixture.
  kAppend,        // Adds `count` records of `bytes` or somewhat more.
  kOverwrite,     // Replaces the newest `count` records.
  kDeleteNewest,  // Deletes `count` records, with an op for each.
  kKeepNewest,    // Deletes all but `count` records with one DELETE_RANGE.
};
struct BatchPlan {
  BatchShape shape = kSmall;
  size_t count = 0, bytes = 0;
};

// The tests differ only in these proportions, and in the faults that they inject.
struct WorkloadPlan {
  std::vector<BatchPlan> cycle = {BatchPlan()};  // Repeats until there are `batch_count` batches.
  uint64_t batch_count = 0;
  uint64_t period = 20;                  // Views, reclaims and restarts recur after this many batches.
  uint64_t reclaims_until = UINT64_MAX;  // Later reclaims would keep an engine from merging on its own.
  uint64_t sync_interval = 1;            // In batches.
  size_t small_ops_max = 24;
  size_t small_value_bits = 13;    // A small batch has values of up to 2^bits + 1 bytes.
  size_t read_rounds = 1;          // On old views, in each batch.
  bool readers_race = false;       // Two threads open new views without a pause.
  bool ends_almost_empty = false;  // At the end, the engine must report that little space is in use.
};

// It is immutable, so any thread or forked process may read it. State N is the content after batch N, and state 0 is empty.
class StoreHistory {
 public:
  struct Version {
    uint64_t number = 0;  // The batch that put or deleted the key.
    std::optional<std::string_view> value;
  };
  using Keys = std::map<std::string, std::vector<Version>, std::less<>>;
  struct Step {
    std::vector<kw_kv_op> ops;
    std::vector<std::pair<uint32_t, std::string_view>> changes;  // Tables and keys.
    uint64_t random_bytes = 0;  // The size of the store's incompressible values afterwards.
  };

  StoreHistory(WorkloadPlan plan, const kw_kv_store& limits, uint64_t seed);
  StoreHistory(const StoreHistory&) = delete;
  StoreHistory& operator=(const StoreHistory&) = delete;

  static Version FindVersion(const std::vector<Version>& versions, uint64_t state);
  // Returns a key that some batch uses, a neighbor of such a key, or a new key.
  std::string PickKey(uint32_t table, std::mt19937_64* random) const;
  // Returns whether the states before and after the batch differ.
  [[nodiscard]] bool HasEffect(uint64_t number) const;

  [[nodiscard]] const WorkloadPlan& plan() const { return plan_; }
  [[nodiscard]] const Step& step(uint64_t number) const { return steps_[number]; }
  [[nodiscard]] const Keys& keys(uint32_t table) const { return tables_[table]; }

 private:
  void AddRecordOps(const BatchPlan& batch);
  void AddSmallOps();
  std::string_view PickValue(const std::vector<Version>& earlier);
  std::string_view PickRandomValue(size_t bytes);
  Keys::iterator InternKey(uint32_t table, std::string key);
  void AddOp(uint32_t kind, uint32_t table, std::string key, std::string_view value = {});
  void SetValue(uint32_t table, Keys::iterator key, std::optional<std::string_view> value);

  const WorkloadPlan plan_;
  const kw_kv_store limits_;
  std::mt19937_64 random_;
  std::string pool_;  // All values point into it. Zeros and 0xff follow the random bytes.
  size_t pool_random_bytes_ = 0;
  std::array<Keys, KW_KV_TABLE_COUNT> tables_;
  std::array<std::vector<std::string_view>, KW_KV_TABLE_COUNT> key_lists_;
  std::vector<Step> steps_;
  uint64_t record_end_ = 0;
};

}  // namespace keyway::validator
