// SPDX-License-Identifier: Apache-2.0
//
// The watchdog finds plugin calls and completions that take too long. It samples them: a call that is the same in two
// samples has lasted for the time between them. So a call reads no clock, and a pause of the whole process counts as
// one sample.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <thread>
#include <unordered_map>
#include <utility>
#include <vector>

#include "supervision/call_stack.h"
#include "supervision/disk_waits.h"
#include "supervision/faults.h"

namespace keyway::supervision {

struct Deadlines {
  uint64_t core_warn_ns = 50'000'000;          // For [core] and [any] calls, whose goal is 50 us.
  uint64_t warn_ns = 5'000'000'000;            // For all other calls, and for completions.
  uint64_t stop_ns = 60'000'000'000;           // For [core] and [any] calls.
  uint64_t disk_stop_ns = 600'000'000'000;     // For all other calls, and for completions.
  uint64_t control_stop_ns = 600'000'000'000;  // For start(), stop(), recover(), and copies of the store.
  // If it is set, only a hang stops the process, and never a slow disk or long work. core_warn_ns is then unused.
  bool stops_only_hangs = false;
};

struct OpenCall {
  const void* key = nullptr;  // The key and the sequence identify the call.
  uint64_t sequence = 0;
  const PluginLabel* plugin = nullptr;
  const Function* function = nullptr;
  pid_t thread = 0;              // It is 0 for a completion.
  uint64_t nested_sequence = 0;  // It changes when the call makes another call.
  // The completion may wait in a queue of its plugin. Its time counts only while that queue makes no progress.
  bool may_queue = false;
};

struct SlowCall {
  const PluginLabel* plugin = nullptr;
  const Function* function = nullptr;
  bool is_completion = false;
  bool may_block = false;  // The delay may be normal, or the fault of a disk or of another service.
  uint64_t lasted_ns = 0;
};

class CompletionSource {
 public:
  virtual ~CompletionSource() = default;
  // Appends the calls that have returned KW_PENDING and have not completed. It runs on the watchdog's thread.
  virtual void ListPending(std::vector<OpenCall>* calls) const = 0;
};

// CallTimer applies the deadlines to samples. It belongs to one thread.
class CallTimer {
 public:
  struct Listener {
    std::function<void(const SlowCall&)>
        warn;  // It is called once for a call, or for a crowd of completions.
    std::function<void(const Fault&)> stop;
    std::function<DiskWaits()> find_disk_waits = &FindDiskWaits;
  };

  CallTimer(Deadlines deadlines, Listener listener) : deadlines_(deadlines), listener_(std::move(listener)) {}

  // Takes a sample, in which the calls of a thread are adjacent and the innermost one comes first. Returns the calls
  // that were in the previous sample too, except those that wait for such a call.
  std::vector<SlowCall> AddSample(const std::vector<OpenCall>& calls, uint64_t elapsed_ns);

 private:
  struct Timing {
    uint64_t sequence = 0;
    uint64_t nested_sequence = 0;
    uint64_t lasted_ns = 0;
    uint64_t unexcused_ns = 0;  // The part of lasted_ns that counts toward the stop.
    bool is_warned = false;
    uint64_t age_ns = 0;  // Unlike lasted_ns, it includes the time in a queue that makes progress.
    const PluginLabel* maybe_queue = nullptr;  // The plugin in whose queue the call may wait.
  };

  // Returns the plugins that have completed a call since the previous sample, after it had waited in their queue.
  [[nodiscard]] std::set<const PluginLabel*> FindMovingQueues(const std::vector<OpenCall>& calls) const;
  void Warn(const SlowCall& call);
  SlowCall ApplyDeadlines(const OpenCall& call, uint64_t elapsed_ns, Timing* timing);
  void ExcuseDiskWaits(const OpenCall& call, bool may_block, uint64_t elapsed_ns, Timing* timing);

  const Deadlines deadlines_;
  const Listener listener_;
  std::unordered_map<const void*, Timing> timings_;
  uint64_t now_ns_ = 0;  // The sum of the samples' times.
  std::map<std::pair<const PluginLabel*, const Function*>, uint64_t> quiet_until_ns_;
  std::optional<DiskWaits> disk_waits_;  // They are read only for a sample that needs them.
  DiskWaits previous_disk_waits_;
};

// Watchdog feeds a CallTimer from its own thread. Any thread may use it.
class Watchdog {
 public:
  Watchdog(Deadlines deadlines, CallTimer::Listener listener);
  ~Watchdog();
  Watchdog(const Watchdog&) = delete;
  Watchdog& operator=(const Watchdog&) = delete;

  void Add(const CompletionSource* source);
  void Remove(const CompletionSource* source);
  [[nodiscard]] std::vector<SlowCall> ListSlowCalls() const;

 private:
  void RunLoop(bool is_precise);

  CallTimer timer_;           // It belongs to the thread.
  mutable std::mutex mutex_;  // Guards what follows.
  std::condition_variable stop_;
  bool is_stopping_ = false;
  std::vector<const CompletionSource*> sources_;
  std::vector<SlowCall> slow_calls_;
  std::thread thread_;
};

// Returns the calls that threads are in, in the order that CallTimer needs.
std::vector<OpenCall> ListOpenCalls();

}  // namespace keyway::supervision
