// SPDX-License-Identifier: Apache-2.0
//
// The host that a plugin under test gets: real clocks, cells that can be read, log lines that can be waited for,
// nobody to ask who somebody is, and for API plugins a kernel that does not serve yet.
#pragma once

#include <pthread.h>
#include <time.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <cstring>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "keyway/checker.h"
#include "keyway/host.h"
#include "keyway/observer.h"
#include "keyway/slice.hpp"
#include "keyway/testing/kernel.hpp"

namespace keyway::validator {

// Which thread of the kernel this one plays, for the checker. The main one plays all of them.
inline thread_local uint32_t played_thread = KW_THREAD_OTHER;

// A table of the plugin as this program knows it: what an older plugin lacks is zero.
template <typename Table>
Table TableOf(kw_plugin* plugin, const char* interface_id) {
  Table table = {};
  const void* const given = plugin->get(plugin, interface_id);
  if (given != nullptr) {
    std::memcpy(&table, given, std::min<size_t>(*static_cast<const uint32_t*>(given), sizeof table));
  }
  return table;
}

// keyway.clock/1: after() and cancel().
class Alarms {
 public:
  ~Alarms() {
    {
      std::lock_guard lock(mutex_);
      is_over_ = true;
    }
    changed_.notify_all();
    if (thread_.joinable()) thread_.join();
  }
  void Set(uint64_t at_ns, kw_completion* completion) {
    std::lock_guard lock(mutex_);
    alarms_.emplace(at_ns, completion);
    if (!thread_.joinable()) thread_ = std::thread([this] { Run(); });
    changed_.notify_all();
  }
  void Cancel(kw_completion* completion) {
    std::lock_guard lock(mutex_);
    for (auto at = alarms_.begin(); at != alarms_.end(); ++at) {
      if (at->second != completion) continue;
      alarms_.erase(at);
      cancelled_.push_back(completion);
      changed_.notify_all();
      return;
    }
  }
  static uint64_t Now(clockid_t clock = CLOCK_MONOTONIC) {
    timespec now;
    clock_gettime(clock, &now);
    return static_cast<uint64_t>(now.tv_sec) * 1'000'000'000 + static_cast<uint64_t>(now.tv_nsec);
  }

 private:
  void Run() {
    std::unique_lock lock(mutex_);
    while (!is_over_) {
      if (!cancelled_.empty()) {
        Fire(cancelled_.back(), KW_CANCELLED, &lock, [&] { cancelled_.pop_back(); });
      } else if (alarms_.empty()) {
        changed_.wait(lock);
      } else if (const uint64_t now = Now(), next = alarms_.begin()->first; next > now) {
        changed_.wait_for(lock, std::chrono::nanoseconds(next - now));
      } else {
        Fire(alarms_.begin()->second, KW_OK, &lock, [&] { alarms_.erase(alarms_.begin()); });
      }
    }
  }
  template <typename Remove>
  static void Fire(kw_completion* completion, int32_t code, std::unique_lock<std::mutex>* lock,
                   Remove remove) {
    remove();
    lock->unlock();
    completion->done(completion, code, nullptr);
    lock->lock();
  }

  std::mutex mutex_;
  std::condition_variable changed_;
  std::multimap<uint64_t, kw_completion*> alarms_;
  std::vector<kw_completion*> cancelled_;
  bool is_over_ = false;
  std::thread thread_;
};

// How long a test waits for an event that must happen. Only a failing test waits this long.
inline constexpr int kEventTimeoutMs = 25'000;

class TestHost {
 public:
  explicit TestHost(const kw_identity* maybe_identity = nullptr)
      : identity_(maybe_identity == nullptr ? &kNobody : maybe_identity) {}
  TestHost(const TestHost&) = delete;
  TestHost& operator=(const TestHost&) = delete;
  const kw_host* get() const { return &host_; }

  static uint64_t Now() { return Alarms::Now(); }
  // From now on, the plugin's monotonic clock shows `now_ns`.
  void FreezeClock(uint64_t now_ns) { frozen_ns_ = now_ns; }

  // Waits until a log line contains `text`.
  bool WaitForLog(const std::string& text, int timeout_ms = kEventTimeoutMs) {
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, std::chrono::milliseconds(timeout_ms),
                             [&] { return CountLocked(text) > 0; });
  }
  int CountLog(const std::string& text) {
    std::lock_guard lock(mutex_);
    return CountLocked(text);
  }
  uint64_t Metric(const std::string& name_and_label) {
    std::lock_guard lock(mutex_);
    const auto found = cells_.find(name_and_label);
    return found == cells_.end() ? 0 : __atomic_load_n(found->second.get(), __ATOMIC_RELAXED);
  }

 private:
  static TestHost* Self(const kw_host* host) { return static_cast<TestHost*>(host->self); }
  static const void* Get(const kw_host* host, const char* service) {
    const TestHost* self = Self(host);
    const std::string_view id = service;
    if (id == KW_LOG) return &kLog;
    if (id == KW_CLOCK) return &kClock;
    if (id == KW_METRICS) return &kMetrics;
    if (id == KW_IDENTITY) return self->identity_;
    if (id == KW_SAMPLES) return &kSamples;
    if (id == KW_EXPOSITION) return &kNoMetrics;
    if (id == KW_KERNEL) return TestKernel::Table<&KernelOf>();
    return nullptr;
  }
  static TestKernel& KernelOf(const kw_host* host) { return Self(host)->kernel_; }
  static void WriteLog(const kw_host* host, uint32_t level, const char* event, const kw_field* fields,
                       size_t count) {
    std::string line = event;
    for (size_t i = 0; i < count; ++i) {
      line += std::string(" ") + fields[i].key + "=" + std::string(View(fields[i].value));
    }
    if (level >= KW_LOG_WARN) std::fprintf(stderr, "log: %s\n", line.c_str());
    TestHost* self = Self(host);
    std::lock_guard lock(self->mutex_);
    self->lines_.push_back(std::move(line));
    self->changed_.notify_all();
  }
  static uint64_t MonoNs(const kw_host* host) {
    const uint64_t frozen_ns = Self(host)->frozen_ns_;
    return frozen_ns != 0 ? frozen_ns : Now();
  }
  static int32_t After(const kw_host* host, uint64_t delay_ns, kw_completion* completion) {
    Self(host)->alarms_.Set(Now() + delay_ns, completion);
    return KW_PENDING;
  }
  static void Cancel(const kw_host* host, kw_completion* completion) {
    Self(host)->alarms_.Cancel(completion);
  }
  static uint64_t* Cell(const kw_host* host, uint32_t, const char* name, const char*, const kw_field* labels,
                        size_t count) {
    return Self(host)->Cells(name, labels, count, 1);
  }
  static uint64_t* Histogram(const kw_host* host, const char* name, const char*, const kw_field* labels,
                             size_t count, const double*, size_t bound_count) {
    return bound_count > 64 ? nullptr : Self(host)->Cells(name, labels, count, bound_count + 2);
  }
  uint64_t* Cells(const char* name, const kw_field* labels, size_t count, size_t cell_count) {
    std::string key = name;
    for (size_t i = 0; i < count; ++i) {
      key += std::string("{") + labels[i].key + "=" + std::string(View(labels[i].value)) + "}";
    }
    std::lock_guard lock(mutex_);
    auto& cells = cells_[key];
    if (cells == nullptr) cells = std::make_unique<uint64_t[]>(cell_count);
    return cells.get();
  }
  int CountLocked(const std::string& text) const {
    int count = 0;
    for (const std::string& line : lines_) count += line.find(text) != std::string::npos;
    return count;
  }

  static constexpr kw_log kLog = {sizeof(kw_log), KW_LOG_DEBUG, WriteLog};
  static constexpr kw_clock kClock = {sizeof(kw_clock),
                                      0,
                                      MonoNs,
                                      [](const kw_host*) { return Alarms::Now(CLOCK_REALTIME); },
                                      After,
                                      Cancel};
  static constexpr kw_metrics kMetrics = {sizeof(kw_metrics), 0, Cell, Histogram};
  static constexpr kw_samples kSamples = {
      sizeof(kw_samples), 0, [](const kw_host*, void* self, void (*visit)(void*, const kw_sample*, size_t)) {
        visit(self, nullptr, 0);
      }};
  static constexpr kw_exposition kNoMetrics = {sizeof(kw_exposition), 0,
                                               [](const kw_host*, kw_writer*, kw_error* error) {
                                                 return Fail(error, KW_NOT_FOUND,
                                                             "no [[metrics]] plugin is configured");
                                               },
                                               [](const kw_host*) { return "text/plain"; }};
  // Of a node without an [auth] plugin.
  static constexpr kw_identity kNobody = {
      sizeof(kw_identity),
      0,
      [](const kw_host*, const kw_evidence* evidence, kw_principal* out, kw_completion*) -> int32_t {
        out->len = 0;
        return evidence->kind == KW_EVIDENCE_X509 ? KW_OK : KW_UNIMPLEMENTED;
      },
      [](const kw_host*, const char*, kw_tls** out, kw_error*) -> int32_t {
        *out = nullptr;
        return KW_OK;
      },
      [](const kw_host*, kw_slice, kw_credential*, kw_completion*) -> int32_t { return KW_UNIMPLEMENTED; },
      [](const kw_host*, const kw_principal*, kw_slice, kw_credential*, kw_error*) -> int32_t {
        return KW_UNIMPLEMENTED;
      },
      [](const kw_host*) { return "no plugin"; },
      [](const kw_host*, const kw_evidence* evidence, kw_client* out, kw_completion*) -> int32_t {
        *out = {.size = out->size, .kind = KW_CALLER_ANONYMOUS};
        return evidence->kind == KW_EVIDENCE_X509 ? KW_OK : KW_UNIMPLEMENTED;
      }};

  const kw_host host_ = {sizeof(kw_host), KW_ABI_MAJOR, KW_ABI_MINOR, this, "keyway test", Get};
  const kw_identity* const identity_;
  std::atomic<uint64_t> frozen_ns_ = 0;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<std::string> lines_;
  std::map<std::string, std::unique_ptr<uint64_t[]>> cells_;
  TestKernel kernel_;  // With the next one last: they end first.
  Alarms alarms_;
};

}  // namespace keyway::validator
