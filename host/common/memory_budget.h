// SPDX-License-Identifier: Apache-2.0
//
// The memory budget: every bound that follows from a member's memory limit. The shares are upper bounds that are rarely
// reached together. The index and the leases take the rest, and host/memory watches the total.
#pragma once

#include <algorithm>
#include <cstdint>

namespace keyway {

struct MemoryBudget {
  uint64_t limit_bytes = 0;

  // These are the defaults of options, which the configuration overrides.
  uint64_t cache_bytes = 0;
  uint64_t client_buffer_bytes = 0;
  uint64_t stream_memory_bytes = 0;
  uint64_t max_response_bytes = 0;
  uint64_t handshake_slots = 0;

  // These bound the kernel's queues.
  uint64_t recent_changes_bytes = 0;
  uint64_t raft_cache_bytes = 0;
  uint64_t unapplied_bytes = 0;
  uint64_t unstored_bytes = 0;
  uint64_t revision_events_bytes = 0;

  // The allocator keeps free blocks and free heap tops up to this size, instead of returning them at once.
  uint64_t allocator_slack_bytes = 0;

  // These are the defaults of storage-rocksdb, which has up to two write buffers.
  uint64_t block_cache_bytes = 0;
  uint64_t write_buffer_bytes = 0;
};

constexpr MemoryBudget DeriveMemoryBudget(uint64_t limit_bytes) {
  // Returns 1/`part` of the limit in whole MiB, within two bounds that are also in MiB.
  const auto share = [limit_bytes](uint64_t part, uint64_t min_mib, uint64_t max_mib) {
    return std::clamp((limit_bytes >> 20) / part, min_mib, max_mib) << 20;
  };
  constexpr uint64_t kHandshakeBytes = 64 << 10;
  constexpr uint64_t kTebibyteMib = 1 << 20;
  return {
      .limit_bytes = limit_bytes,
      // A large machine gives smaller shares, because its memory serves a large store better as index and page cache.
      .cache_bytes = std::max(share(16, 4, 512), share(64, 0, 1024)),
      // The lower bound holds four requests of 3 MiB. api-etcd enlarges the buffer for a higher request limit.
      .client_buffer_bytes = std::max(share(8, 16, 256), share(32, 0, 1024)),
      .stream_memory_bytes = share(4, 8, kTebibyteMib),
      .max_response_bytes = share(4, 16, 2048),
      // All clients of a failed member reconnect at once.
      .handshake_slots = share(4, 16, 1024) / kHandshakeBytes,
      .recent_changes_bytes = share(32, 2, 16),
      .raft_cache_bytes = share(32, 2, 16),
      // It exceeds the client buffer, so that a member's own clients wait in the buffer and are not refused.
      .unapplied_bytes = share(4, 32, 256),
      .unstored_bytes = share(16, 8, 64),
      .revision_events_bytes = share(4, 16, kTebibyteMib),
      .allocator_slack_bytes = share(32, 2, 64),
      // The record cache and the page cache hold the values. This cache mainly has to hold the tables' indexes.
      .block_cache_bytes = std::max(share(32, 4, 32), share(128, 0, 512)),
      // The kernel syncs at least every 8 MiB, so a larger buffer would stay empty.
      .write_buffer_bytes = share(64, 2, 16),
  };
}

}  // namespace keyway
