// SPDX-License-Identifier: Apache-2.0
//
// Keeps the first bytes of the store's file in memory, for hosts that evict idle pages although memory is free.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>

#include "keyway/plugin.hpp"

namespace keyway::storage_lmdb {

class MemoryLock {
 public:
  // Locks `wanted`, which starts at the beginning of the map and ends within the file. Pages that are not in memory are
  // read first. After a failure it logs a warning, and locks no more. One thread at a time may call it.
  void Extend(std::span<const uint8_t> wanted, const Logger& log);

  // Any thread may call it. Unmapping the file ends the lock.
  [[nodiscard]] uint64_t locked_bytes() const { return locked_bytes_; }

 private:
  std::atomic<uint64_t> locked_bytes_ = 0;
  bool has_failed_ = false;
};

}  // namespace keyway::storage_lmdb
