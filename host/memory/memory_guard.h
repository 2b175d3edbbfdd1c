// SPDX-License-Identifier: Apache-2.0
//
// MemoryGuard keeps a member within its memory limit. Its thread measures the anonymous and locked memory ten times a
// second, rereads the limit every second, returns freed memory, and sets the level of memory_policy.h. Near the limit, it
// refuses new keys and leases before they are proposed, so applying the log never depends on it.
//
// While the process is quiet and below half of the limit, the thread measures every two seconds and rereads the limit
// every six. The first tick that finds the process busy wakes it.
//
// Below half of the limit, a batch of requests costs one atomic load. Above, it takes one mutex.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <span>
#include <thread>
#include <vector>

#include "host/memory/heap.h"
#include "host/memory/memory_policy.h"
#include "kernel/api/member_handle.h"
#include "kernel/base/clock.h"
#include "kernel/base/log.h"
#include "kernel/base/metrics.h"

namespace keyway {

class MemoryGuard {
 public:
  // Starts the thread. The pointers are borrowed, and must outlive this object.
  MemoryGuard(uint64_t limit_bytes, core::MemberHandle* node, Clock* clock, Logger* logger,
              MetricsRegistry* metrics);
  ~MemoryGuard();
  MemoryGuard(const MemoryGuard&) = delete;
  MemoryGuard& operator=(const MemoryGuard&) = delete;

  // [any] Returns whether requests must go through Admit().
  [[nodiscard]] bool is_counting() const { return level() >= MemoryLevel::kHalf; }
  [[nodiscard]] bool is_short() const { return level() >= MemoryLevel::kShort; }
  // [any] Returns the current limit, which follows a resize of the container.
  [[nodiscard]] uint64_t limit_bytes() const { return limit_bytes_; }
  // [any] Returns that limit without the part of an rlimit that unused mappings take.
  [[nodiscard]] uint64_t usable_bytes() const { return usable_bytes_; }
  // [any] Returns the requests that may go on, and completes the others with an error.
  std::vector<kw_request*> Admit(std::span<kw_request* const> requests);
  // [any]
  void SetKeyCount(uint64_t count) { key_count_.store(count, std::memory_order_relaxed); }
  // [core] `is_busy` is the result of an ActivityMeter for the time since the previous tick.
  void NoteTick(std::chrono::milliseconds tick_interval, bool is_busy);

 private:
  [[nodiscard]] MemoryLevel level() const { return level_.load(std::memory_order_relaxed); }
  void RunLoop();
  [[nodiscard]] uint64_t reserved_bytes() const { return key_count_ * kDeleteReserveBytes; }
  void RereadLimit();
  void Measure();
  // The caller holds the mutex.
  void Refuse(kw_request* request);

  const bool is_limit_fixed_ = resources::ReadMemoryLimitVariable().has_value();
  const resources::Cgroups cgroups_;
  std::atomic<uint64_t> limit_bytes_;
  std::atomic<uint64_t> usable_bytes_ = limit_bytes_.load();
  core::MemberHandle* const node_;
  Clock* const clock_;
  Logger* const logger_;
  uint64_t *const limit_gauge_, *const reserved_gauge_, *const used_gauge_, *const pressure_gauge_,
                                                                                *const refused_counter_;
  std::atomic<MemoryLevel> level_ = MemoryLevel::kPlenty;
  std::atomic<uint64_t> used_bytes_ = 0, key_count_ = 0;
  std::atomic<bool> may_rest_ = false, is_resting_ = false;
  // These two belong to the guard's thread.
  Heap heap_;
  uint64_t short_until_ns_ = 0;

  std::mutex mutex_;  // Guards what follows.
  std::condition_variable changed_;
  bool is_stopped_ = false;
  GrowthLedger ledger_;
  uint64_t next_warning_ns_ = 0;

  std::thread thread_;
};

}  // namespace keyway
