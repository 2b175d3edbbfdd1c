// SPDX-License-Identifier: Apache-2.0
//
// An incremental digest of the replicated state as it lies in the engine: the sum, modulo 2^64, of a hash
// of each item, so that items are added and removed in any order (an additive multiset hash: Bellare and
// Micciancio, "A New Paradigm for Collision-Free Hashing", 1997, AdHash). It finds faults of engines,
// disks and code; it is no defence against somebody who forges items on purpose.
#pragma once

#include <cstdint>
#include <cstring>
#include <string_view>

#include "kernel/mvcc/record.h"
#include "kernel/state/store_format.h"
#include "keyway/crc32c.h"

namespace keyway::core {

class StateDigest {
 public:
  uint64_t value() const { return sum_; }
  // The part of value() that covers records.
  uint64_t records_value() const { return records_sum_; }
  void Clear() { *this = {}; }
  // Counts what is lost as if it were there.
  void AddLost(uint64_t difference) { sum_ += difference; }

  // An item of one of the replicated tables. The key has at most 16 bytes.
  void Add(uint32_t table, std::string_view key, std::string_view value) {
    sum_ += HashOf(table, key, Checksum(value));
  }
  void Remove(uint32_t table, std::string_view key, std::string_view value) {
    sum_ -= HashOf(table, key, Checksum(value));
  }
  // A record, by its revision with checksum.
  void Add(mvcc::Revision revision) { AddRecords(HashOf(revision)); }
  void Remove(mvcc::Revision revision) { AddRecords(0 - HashOf(revision)); }
  // Adds records by the records_value() of their digest.
  void AddRecords(uint64_t value) {
    sum_ += value;
    records_sum_ += value;
  }
  // All items of `other`.
  void Remove(const StateDigest& other) {
    sum_ -= other.sum_;
    records_sum_ -= other.records_sum_;
  }

 private:
  static uint32_t Checksum(std::string_view value) { return kw_crc32c(0, value.data(), value.size()); }
  static uint64_t HashOf(mvcc::Revision revision) {
    char key[mvcc::kRevisionKeyBytes];
    mvcc::EncodeRevisionKey(revision, key);
    return HashOf(kTableRevisions, {key, sizeof key}, revision.crc32c);
  }
  static uint64_t HashOf(uint32_t table, std::string_view key, uint32_t checksum) {
    uint64_t words[2] = {0, 0};
    std::memcpy(words, key.data(), key.size() < sizeof words ? key.size() : sizeof words);
    uint64_t hash = Mix(words[0] + table * 0x9e3779b97f4a7c15u);
    hash = Mix(hash ^ words[1]);
    return Mix(hash ^ (uint64_t{checksum} << 8 | key.size()));
  }
  // The finalizer of MurmurHash3: a bijection in which every bit of the input reaches every bit.
  static uint64_t Mix(uint64_t x) {
    x = (x ^ x >> 33) * 0xff51afd7ed558ccdu;
    x = (x ^ x >> 33) * 0xc4ceb9fe1a85ec53u;
    return x ^ x >> 33;
  }

  uint64_t sum_ = 0, records_sum_ = 0;
};

}  // namespace keyway::core
