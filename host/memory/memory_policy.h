// SPDX-License-Identifier: Apache-2.0
//
// The rules of the memory guard: how near a member is to its limit, and which client it refuses. They use no clock,
// thread or file.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "keyway/kernel.h"

namespace keyway {

// Each level includes the measures of the levels before it.
enum class MemoryLevel : uint8_t {
  kPlenty,
  kHalf,   // The additions of each client are counted.
  kShort,  // Caches shrink, freed memory is returned at once, and the API plugins hold less for each client.
  kCritical,   // The busy connections of the clients that have added most may add no more.
  kExhausted,  // No connection of those clients may.
};

// Deleting a key adds a version to the index, and the compaction that follows lists both of its versions.
inline constexpr uint64_t kDeleteReserveBytes = 24;

// The use includes a reserve for deleting all `key_count` keys, so that the cleanup of a leak always fits. A level is
// left only some way below its threshold.
MemoryLevel ChooseMemoryLevel(MemoryLevel previous, uint64_t used_bytes, uint64_t key_count,
                              uint64_t limit_bytes);

// Estimates how much the request adds to the index and the leases. It is 0 for a request that must always pass.
uint64_t EstimateGrowthBytes(const kw_request& request);

// The recent additions of each client, in fixed memory. A client is a user at an address. Clients with the same hash
// count as one. The counts decay with the additions of all clients and not with time, so that a client stays refused
// until memory is freed. The caller serializes the calls.
class GrowthLedger {
 public:
  explicit GrowthLedger(uint64_t limit_bytes) : limit_bytes_(limit_bytes) {}

  void SetLimit(uint64_t limit_bytes) { limit_bytes_ = limit_bytes; }
  // Returns whether `caller` may add `bytes` at this level, and counts them if so.
  bool Admit(const kw_caller& caller, uint64_t bytes, MemoryLevel level);

 private:
  static constexpr size_t kSlots = 4093;

  void Halve();

  uint64_t limit_bytes_;
  std::array<uint64_t, kSlots> clients_ = {}, connections_ = {};
  uint64_t client_bytes_max_ = 0;
  uint64_t added_bytes_ = 0;  // Since the counts were last halved.
};

}  // namespace keyway
