// SPDX-License-Identifier: Apache-2.0
#include "host/memory/memory_guard.h"

#include <pthread.h>

#include <algorithm>
#include <chrono>
#include <string>

#include "absl/strings/str_cat.h"
#include "host/common/memory_budget.h"
#include "host/system/activity_meter.h"
#include "host/system/real_clock.h"
#include "kernel/base/bytes.h"

namespace keyway {
namespace {

constexpr std::chrono::milliseconds kMeasureInterval(100);
constexpr std::chrono::milliseconds kRestInterval(2000);
constexpr uint64_t kLimitReadIntervalNs = 1'000'000'000, kRestingLimitReadIntervalNs = 5'000'000'000;
// Otherwise the shrinking of the caches would itself end the level, several times a second.
constexpr uint64_t kShortNsMin = 5'000'000'000;
constexpr uint64_t kRefusalWarningIntervalNs = 10'000'000'000;

}  // namespace

MemoryGuard::MemoryGuard(uint64_t limit_bytes, core::MemberHandle* node, Clock* clock, Logger* logger,
                         MetricsRegistry* metrics)
    : limit_bytes_(limit_bytes),
      node_(node),
      clock_(clock),
      logger_(logger),
      limit_gauge_(metrics->Gauge("keyway_memory_limit_bytes", "Memory that this member can use.")),
      reserved_gauge_(metrics->Gauge("keyway_memory_reserved_bytes",
                                     "Memory that this member keeps free for deleting its keys.")),
      used_gauge_(metrics->Gauge(
          "keyway_memory_used_bytes",
          "Anonymous and locked memory of this member, which counts against its memory limit.")),
      pressure_gauge_(
          metrics->Gauge("keyway_memory_pressure",
                         "0 normally, 1 while this member saves memory, and 2 while it also refuses "
                         "the clients that add the most keys and leases.")),
      refused_counter_(metrics->Counter("keyway_memory_refused_total",
                                        "Writes and lease grants that were refused near the memory limit.")),
      heap_(DeriveMemoryBudget(limit_bytes).allocator_slack_bytes),
      ledger_(limit_bytes),
      thread_([this] { RunLoop(); }) {}

MemoryGuard::~MemoryGuard() {
  {
    const std::lock_guard lock(mutex_);
    is_stopped_ = true;
  }
  changed_.notify_one();
  thread_.join();
}

void MemoryGuard::RunLoop() {
  pthread_setname_np(pthread_self(), "kw-memory");
  ActivityMeter activity;
  for (uint64_t limit_read_ns = 0;;) {
    const uint64_t now_ns = clock_->MonoNs();
    if (!is_limit_fixed_ &&
        now_ns >= limit_read_ns + (is_resting_ ? kRestingLimitReadIntervalNs : kLimitReadIntervalNs)) {
      limit_read_ns = now_ns;
      RereadLimit();
    }
    Measure();
    const bool is_busy = activity.WasBusy(now_ns, RealClock::ProcessCpuNs());
    std::unique_lock lock(mutex_);
    ledger_.SetLimit(usable_bytes_);
    const bool rests = may_rest_ && !is_busy && !is_counting();
    is_resting_ = rests;
    changed_.wait_for(lock, rests ? kRestInterval : kMeasureInterval,
                      [&] { return is_stopped_ || is_resting_ != rests; });
    if (is_stopped_) return;
  }
}

void MemoryGuard::NoteTick(std::chrono::milliseconds tick_interval, bool is_busy) {
  // Rarer ticks would report a flood later than the guard's own measurements do.
  may_rest_.store(tick_interval <= kMeasureInterval, std::memory_order_relaxed);
  if (!is_busy || !is_resting_) return;
  const std::lock_guard lock(mutex_);
  is_resting_ = false;
  changed_.notify_one();
}

void MemoryGuard::RereadLimit() {
  const uint64_t bytes = resources::ReadLimits(cgroups_).memory_bytes;
  if (const uint64_t old_bytes = limit_bytes_.exchange(bytes); old_bytes != bytes) {
    Log(logger_, KW_LOG_INFO, "memory_limit_changed", {{"old_bytes", old_bytes}, {"limit_bytes", bytes}});
    short_until_ns_ = 0;
  }
}

void MemoryGuard::Measure() {
  const MemoryLevel previous = level();
  const auto measure = [&] {
    const resources::MemoryUse use = heap_.ReadUse();
    used_bytes_ = use.anonymous_bytes + use.locked_bytes;
    usable_bytes_ = std::min(limit_bytes(), used_bytes_ + std::min(limit_bytes(), use.mappable_bytes));
    return ChooseMemoryLevel(previous, used_bytes_, key_count_, usable_bytes_);
  };
  // No client is refused for memory that is only waiting to be returned.
  const uint64_t now_ns = clock_->MonoNs();
  MemoryLevel next = measure();
  if (heap_.MaybeTrim(now_ns, /*is_urgent=*/next >= MemoryLevel::kShort)) next = measure();
  if (next >= MemoryLevel::kShort) short_until_ns_ = now_ns + kShortNsMin;
  if (now_ns < short_until_ns_) next = std::max(next, MemoryLevel::kShort);
  level_.store(next, std::memory_order_relaxed);
  Set(limit_gauge_, static_cast<int64_t>(usable_bytes_.load()));
  Set(reserved_gauge_, static_cast<int64_t>(reserved_bytes()));
  Set(used_gauge_, static_cast<int64_t>(used_bytes_.load()));
  Set(pressure_gauge_, (is_short() ? 1 : 0) + (next >= MemoryLevel::kCritical ? 1 : 0));
  if (is_short() == (previous >= MemoryLevel::kShort)) return;
  if (is_short()) {
    Log(logger_, KW_LOG_WARN, "memory_short",
        {{"used_bytes", used_bytes_.load()},
         {"reserved_bytes", reserved_bytes()},
         {"limit_bytes", usable_bytes_.load()}});
  } else {
    Log(logger_, KW_LOG_INFO, "memory_recovered",
        {{"used_bytes", used_bytes_.load()}, {"limit_bytes", usable_bytes_.load()}});
  }
}

std::vector<kw_request*> MemoryGuard::Admit(std::span<kw_request* const> requests) {
  std::vector<kw_request*> admitted;
  admitted.reserve(requests.size());
  std::unique_lock lock(mutex_, std::defer_lock);
  for (kw_request* const request : requests) {
    const uint64_t bytes = EstimateGrowthBytes(*request);
    if (bytes != 0 && !lock.owns_lock()) lock.lock();
    if (bytes == 0 || ledger_.Admit(request->caller, bytes, level())) {
      admitted.push_back(request);
    } else {
      Refuse(request);
    }
  }
  return admitted;
}

void MemoryGuard::Refuse(kw_request* request) {
  Add(refused_counter_, 1);
  if (const uint64_t now_ns = clock_->MonoNs(); now_ns >= next_warning_ns_) {
    next_warning_ns_ = now_ns + kRefusalWarningIntervalNs;
    Log(logger_, KW_LOG_WARN, "memory_client_refused",
        {{"address", ToView(request->caller.address)},
         {"used_bytes", used_bytes_.load()},
         {"reserved_bytes", reserved_bytes()},
         {"limit_bytes", usable_bytes_.load()}});
  }
  node_->Refuse(
      request, {KW_RESOURCE_EXHAUSTED, KW_DETAIL_NOT_ADMITTED},
      absl::StrCat("the member is near its memory limit (", used_bytes_.load() >> 20, " MiB used and ",
                   reserved_bytes() >> 20, " MiB reserved for deletes, of ", usable_bytes_.load() >> 20,
                   " MiB), and this client has added the most keys and leases. Delete keys, revoke "
                   "leases and compact, or give the member more memory"));
}

}  // namespace keyway
