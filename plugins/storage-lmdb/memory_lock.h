// SPDX-License-Identifier: Apache-2.0
//
// Keeps the first bytes of the store's file in memory, for hosts that evict idle pages although memory is free.
//
// A defragmentation leaves holes in the file, which a plain mlock() would keep in memory as zeros. So the range is locked
// on fault, and only the pages with data are touched. Locking each extent instead could use up the process's mappings.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>

#include "keyway/plugin.hpp"
#include "resources/limits.h"

namespace keyway::storage_lmdb {

// Returns the memory limit that the lock must fit into.
uint64_t ReadMemoryLimit(const resources::Cgroups& cgroups);

class MemoryLock {
 public:
  // Caps the lock at what RLIMIT_MEMLOCK allows, and at a part of `memory_bytes` that leaves room for the rest of the node.
  // Logs a warning if that is less than `wanted_bytes`. It must be called before Extend().
  void Limit(uint64_t wanted_bytes, uint64_t memory_bytes, const Logger& log);

  // Moves the cap after a change of the memory limit or of the node's own memory. The next Extend() applies it. Only the
  // thread that may call Extend() may call it.
  void FitTo(uint64_t memory_bytes, uint64_t anonymous_bytes);

  // Locks the data in `wanted`, which starts at the beginning of the map and ends within `file`. Pages that are not in
  // memory are read first. `hole_bytes` is the size of all holes in the file. It unlocks the pages beyond the cap.
  // It logs one warning at the cap or after a failure, and locks no more after a failure. One thread at a time may call it.
  void Extend(std::span<const uint8_t> wanted, int file, uint64_t hole_bytes, const Logger& log);

  // Unlocks `map`, so that the next Extend() can start with another file. Only the thread that may call Extend() may call it.
  void Release(const uint8_t* map);

  // Returns the end of the locked range. Any thread may call it. Unmapping the file ends the lock.
  [[nodiscard]] uint64_t locked_bytes() const { return locked_bytes_; }

 private:
  // Returns how to raise the cap.
  [[nodiscard]] const char* GetCapHint() const;

  std::atomic<uint64_t> locked_bytes_ = 0;
  uint64_t allowed_bytes_ = 0;  // By the option and RLIMIT_MEMLOCK.
  uint64_t locked_bytes_max_ = 0;
  uint64_t hole_bytes_peak_ = 0;  // Since all data of the locked range was last touched.
  bool has_failed_ = false;
  bool has_warned_ = false;
};

}  // namespace keyway::storage_lmdb
