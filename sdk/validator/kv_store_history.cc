// SPDX-License-Identifier: Apache-2.0
#include "kv_store_history.h"

#include <algorithm>
#include <cstring>

#include "keyway/slice.hpp"

namespace keyway::validator {
namespace {

constexpr uint32_t kColdTable = 2;  // Its items are hardly ever changed, so the loss of an old file shows.

std::string MakeRecordKey(uint64_t index) {
  std::string key(17, '\0');
  for (size_t i = 0; i < 8; ++i) key[7 - i] = static_cast<char>((index / 3 + 1) >> (8 * i));
  key[8] = '_';
  key[16] = static_cast<char>(index % 3);
  return key;
}

}  // namespace

std::string RandomBytes(uint64_t seed, size_t count) {
  std::string bytes(count + sizeof(uint64_t), '\0');
  char* const out = bytes.data();
  uint64_t state = (seed + 1) * 0x9e3779b97f4a7c15;
  for (size_t at = 0; at < count; at += sizeof state) {  // This is xorshift64.
    state ^= state << 13;
    state ^= state >> 7;
    state ^= state << 17;
    std::memcpy(out + at, &state, sizeof state);
  }
  bytes.resize(count);
  return bytes;
}

StoreHistory::StoreHistory(WorkloadPlan plan, const kw_kv_store& limits, uint64_t seed)
    : plan_(std::move(plan)), limits_(limits), random_(seed), steps_(1) {
  const size_t small_bytes = (size_t{1} << plan_.small_value_bits) + 1;
  pool_random_bytes_ = std::ranges::max(plan_.cycle, {}, &BatchPlan::bytes).bytes + small_bytes + (2 << 20);
  pool_ = RandomBytes(seed, pool_random_bytes_ + 2 * small_bytes);
  std::memset(&pool_[pool_random_bytes_], 0, small_bytes);
  std::memset(&pool_[pool_random_bytes_ + small_bytes], 0xff, small_bytes);
  for (uint64_t i = 0; i < plan_.batch_count; ++i) {
    steps_.push_back({.random_bytes = steps_.back().random_bytes});
    const BatchPlan& batch = plan_.cycle[i % plan_.cycle.size()];
    if (batch.shape != kSmall) {
      AddRecordOps(batch);
    } else if (i % 7 == 0) {
      AddRecordOps({kAppend, 1 + random_() % plan_.small_ops_max, random_() % 300});
    } else {
      AddSmallOps();
    }
  }
}

// The ops at both ends reveal a batch that was split anywhere.
void StoreHistory::AddRecordOps(const BatchPlan& batch) {
  AddOp(KW_KV_PUT, kColdTable, MakeRecordKey(steps_.size()), PickRandomValue(100));
  if (batch.shape == kAppend) record_end_ += batch.count;
  const uint64_t first = record_end_ - std::min<uint64_t>(record_end_, batch.count);
  if (batch.shape == kKeepNewest) {
    AddOp(KW_KV_DELETE_RANGE, kRecordTable, MakeRecordKey(0), MakeRecordKey(first));
  } else if (batch.shape == kDeleteNewest) {
    while (record_end_ > first) AddOp(KW_KV_DELETE, kRecordTable, MakeRecordKey(--record_end_));
  } else {
    for (uint64_t i = 0; first + i < record_end_; ++i) {
      const size_t bytes = batch.bytes + i % (batch.bytes + 1);
      AddOp(KW_KV_PUT, kRecordTable, MakeRecordKey(first + i), PickRandomValue(bytes));
    }
  }
  AddOp(KW_KV_PUT, 0, "applied", PickRandomValue(1000));
}

void StoreHistory::AddSmallOps() {
  // Every third batch has only one kind of op, and only one table.
  const bool is_uniform = steps_.size() % 3 == 0;
  size_t count = is_uniform && random_() % 2 == 0 ? 1 : 1 + random_() % plan_.small_ops_max;
  if (steps_.size() % 17 == 0) count = 0;
  uint32_t table = 0;
  std::string key;
  for (size_t i = 0; i < count; ++i) {
    if (i == 0 || (!is_uniform && random_() % 3 == 0)) table = random_() % KW_KV_TABLE_COUNT;
    if (i == 0 || random_() % 4 != 0) key = PickKey(table, &random_);
    const uint64_t dice = random_() % 16;
    uint32_t kind = dice < 12 ? KW_KV_PUT : dice < 15 ? KW_KV_DELETE : KW_KV_DELETE_RANGE;
    if (is_uniform) kind = static_cast<uint32_t>(steps_.size() / 3 % 3);
    const bool holds_bulk = plan_.cycle.size() > 1 && (table == kRecordTable || table == kColdTable);
    if (kind == KW_KV_PUT) {
      AddOp(kind, table, key, PickValue(InternKey(table, key)->second));
    } else if (kind == KW_KV_DELETE || holds_bulk) {
      AddOp(KW_KV_DELETE, table, key);
    } else if (random_() % 6 == 0) {
      AddOp(kind, table, std::string(1, '\0'));  // The kernel clears a table in this way.
    } else {
      AddOp(kind, table, key, random_() % 4 == 0 ? "" : PickKey(table, &random_));
    }
  }
}

std::string StoreHistory::PickKey(uint32_t table, std::mt19937_64* random) const {
  constexpr char kBytes[] = {'\0', '\xff', 'a', 'A', '\x7f', '\x80', '/', '\n', '0', ' '};
  const char byte = kBytes[(*random)() % ((*random)() % 2 == 0 ? 2 : sizeof kBytes)];
  const size_t bytes_max = std::clamp<size_t>(limits_.key_bytes_max, 511, 64 << 10);
  const std::vector<std::string_view>& known = key_lists_[table];
  const uint64_t dice = (*random)() % 16;
  if (known.empty() || dice < 1) return std::string(1 + (*random)() % 3, byte);
  if (dice == 1 || dice == 8) return std::string(511 >> (*random)() % 9, byte);
  if (dice == 2) return RandomBytes((*random)(), 1 + (*random)() % 40);
  std::string key(known[(*random)() % known.size()]);
  if (dice == 3) key.resize(std::min<size_t>((8U << (*random)() % 7) - (*random)() % 2, 511), byte);
  if (dice == 4 && (*random)() % 16 == 0) key.resize(bytes_max, byte);
  if (dice == 5 && key.size() < bytes_max) key += byte;
  if (dice == 6 && key.size() > 1) key.pop_back();
  if (dice == 7) key.back() = byte;
  return key;
}

std::string_view StoreHistory::PickValue(const std::vector<Version>& earlier) {
  const uint64_t dice = random_() % 16;
  const size_t power = size_t{1} << random_() % (plan_.small_value_bits + 1);
  const size_t bytes = random_() % 2 == 0 ? power - 1 + random_() % 3 : random_() % power;
  if (dice == 0) return std::string_view(pool_).substr(pool_random_bytes_, bytes);
  if (dice == 1) return std::string_view(pool_).substr(pool_.size() - bytes);
  if (dice > 5 || earlier.empty()) return PickRandomValue(bytes);
  const std::string_view old = earlier[random_() % earlier.size()].value.value_or(PickRandomValue(0));
  return dice > 3 ? old : PickRandomValue(old.size());
}

std::string_view StoreHistory::PickRandomValue(size_t bytes) {
  const size_t allowed = std::min<uint64_t>(bytes, limits_.value_bytes_max);
  return std::string_view(pool_).substr(random_() % (pool_random_bytes_ - allowed), allowed);
}

StoreHistory::Keys::iterator StoreHistory::InternKey(uint32_t table, std::string key) {
  const auto [found, is_new] = tables_[table].try_emplace(std::move(key));
  if (is_new) key_lists_[table].push_back(found->first);
  return found;
}

void StoreHistory::AddOp(uint32_t kind, uint32_t table, std::string key, std::string_view value) {
  auto at = InternKey(table, std::move(key));
  if (kind == KW_KV_DELETE_RANGE) {
    value = value.empty() ? std::string_view() : InternKey(table, std::string(value))->first;
  }
  steps_.back().ops.push_back({kind, table, Slice(at->first), Slice(value)});
  if (kind == KW_KV_PUT) return SetValue(table, at, value);
  if (kind == KW_KV_DELETE) return SetValue(table, at, std::nullopt);
  while (at != tables_[table].end() && (value.empty() || at->first < value))
    SetValue(table, at++, std::nullopt);
}

void StoreHistory::SetValue(uint32_t table, Keys::iterator key, std::optional<std::string_view> value) {
  const auto count_random = [this](std::optional<std::string_view> bytes) {
    return bytes && bytes->data() < &pool_[pool_random_bytes_] ? bytes->size() : 0;
  };
  const std::optional<std::string_view> old = FindVersion(key->second, UINT64_MAX).value;
  if (!old && !value) return;
  key->second.push_back({steps_.size() - 1, value});
  steps_.back().changes.emplace_back(table, key->first);
  steps_.back().random_bytes += count_random(value) - count_random(old);
}

StoreHistory::Version StoreHistory::FindVersion(const std::vector<Version>& versions, uint64_t state) {
  const auto later = std::ranges::upper_bound(versions, state, {}, &Version::number);
  return later == versions.begin() ? Version() : *std::prev(later);
}

bool StoreHistory::HasEffect(uint64_t number) const {
  return std::ranges::any_of(steps_[number].changes, [&](const auto& change) {
    const std::vector<Version>& versions = tables_[change.first].find(change.second)->second;
    return FindVersion(versions, number).value != FindVersion(versions, number - 1).value;
  });
}

}  // namespace keyway::validator
