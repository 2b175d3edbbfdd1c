// SPDX-License-Identifier: Apache-2.0
#include "supervision/watchdog.h"

#include <pthread.h>

#include <algorithm>
#include <chrono>
#include <ranges>
#include <utility>

namespace keyway::supervision {

std::vector<OpenCall> ListOpenCalls() {
  std::vector<OpenCall> calls;
  for (const CallStack& stack : ListCallStacks()) {
    for (size_t i = std::min<size_t>(stack.depth.load(std::memory_order_acquire), kFramesMax); i-- > 0;) {
      const CallFrame& frame = stack.frames[i];
      const OpenCall call = {.key = &frame,
                             .sequence = frame.sequence.load(),
                             .plugin = frame.plugin.load(),
                             .function = frame.function.load(),
                             .thread = stack.thread.load(),
                             .nested_sequence = i + 1 < kFramesMax ? stack.frames[i + 1].sequence.load() : 0};
      // The thread may have left the call while it was read.
      if (stack.depth.load() > i && frame.sequence.load() == call.sequence) calls.push_back(call);
    }
  }
  return calls;
}

std::vector<SlowCall> CallTimer::AddSample(const std::vector<OpenCall>& calls, uint64_t elapsed_ns) {
  previous_disk_waits_ = std::exchange(disk_waits_, std::nullopt).value_or(DiskWaits());
  now_ns_ += elapsed_ns;
  const std::set<const PluginLabel*> moving_queues = FindMovingQueues(calls);
  std::unordered_map<const void*, Timing> timings;
  std::vector<SlowCall> slow_calls;
  pid_t held_thread = 0;
  for (const OpenCall& call : calls) {
    const auto earlier = timings_.find(call.key);
    Timing& timing = timings[call.key];
    if (earlier == timings_.end() || earlier->second.sequence != call.sequence) {
      timing = {.sequence = call.sequence,
                .nested_sequence = call.nested_sequence,
                .maybe_queue = call.may_queue ? call.plugin : nullptr};
      continue;
    }
    timing = earlier->second;
    timing.age_ns += elapsed_ns;
    if (moving_queues.contains(timing.maybe_queue)) {
      timing.lasted_ns = timing.unexcused_ns = 0;
      continue;
    }
    if (call.thread != 0 && call.thread == held_thread) continue;  // The inner call is at fault.
    held_thread = call.thread;
    slow_calls.push_back(ApplyDeadlines(call, elapsed_ns, &timing));
  }
  timings_ = std::move(timings);
  return slow_calls;
}

// Calls that finish quickly show that there is no queue, so they do not excuse one that stays behind.
std::set<const PluginLabel*> CallTimer::FindMovingQueues(const std::vector<OpenCall>& calls) const {
  std::unordered_map<const void*, uint64_t> open;
  for (const OpenCall& call : calls) {
    if (call.may_queue) open.emplace(call.key, call.sequence);
  }
  std::set<const PluginLabel*> plugins;
  for (const auto& [key, timing] : timings_) {
    if (timing.maybe_queue == nullptr || timing.age_ns < deadlines_.warn_ns / 5) continue;
    const auto found = open.find(key);
    if (found == open.end() || found->second != timing.sequence) plugins.insert(timing.maybe_queue);
  }
  return plugins;
}

// A plugin can lose the completion of every request, so each function has at most one warning per deadline.
void CallTimer::Warn(const SlowCall& call) {
  if (call.is_completion) {
    uint64_t& quiet_until_ns = quiet_until_ns_[{call.plugin, call.function}];
    if (now_ns_ < quiet_until_ns) return;
    quiet_until_ns = now_ns_ + deadlines_.warn_ns;
  }
  listener_.warn(call);
}

SlowCall CallTimer::ApplyDeadlines(const OpenCall& call, uint64_t elapsed_ns, Timing* timing) {
  const Function& function = *call.function;
  const bool is_lenient = deadlines_.stops_only_hangs;
  const bool is_completion = call.thread == 0;
  const bool is_copy = is_completion && function.is_long;
  const bool is_quick = !is_completion && !function.is_timed_by_host &&
                        (function.thread == KW_THREAD_CORE || function.thread == KW_THREAD_OTHER);
  const bool may_block = !is_quick || function.is_storage;
  timing->lasted_ns += elapsed_ns;
  timing->unexcused_ns += elapsed_ns;
  if (is_lenient) ExcuseDiskWaits(call, may_block, elapsed_ns, timing);
  const SlowCall slow = {call.plugin, &function, is_completion, may_block, timing->lasted_ns};

  const uint64_t warn_ns = is_quick && !is_lenient ? deadlines_.core_warn_ns : deadlines_.warn_ns;
  if (timing->lasted_ns >= warn_ns && !std::exchange(timing->is_warned, true)) Warn(slow);

  uint64_t stop_ns = (is_lenient ? may_block : !is_quick) ? deadlines_.disk_stop_ns : deadlines_.stop_ns;
  if (function.thread == KW_THREAD_CONTROL || is_copy) stop_ns = deadlines_.control_stop_ns;
  if (timing->unexcused_ns < stop_ns || function.is_timed_by_host || (is_lenient && is_copy)) return slow;
  Line what;
  what << (is_completion ? "has not called done() for " : "has not returned for ")
       << timing->lasted_ns / 1'000'000 << " ms";
  listener_.stop({.culprit = {call.plugin, &function}, .rule = "within-the-deadline", .what = what.text()});
  return slow;
}

// A call may wait for a lock or a queue whose owner waits for the disk, so the other threads count too. The log of a
// busy member is nearly always in some fsync, so only a wait without progress excuses a call that must not block.
void CallTimer::ExcuseDiskWaits(const OpenCall& call, bool may_block, uint64_t elapsed_ns, Timing* timing) {
  if (!disk_waits_.has_value()) disk_waits_ = listener_.find_disk_waits();
  const DiskWaits& waits = *disk_waits_;
  const bool has_progressed =
      std::exchange(timing->nested_sequence, call.nested_sequence) != call.nested_sequence;
  const auto is_stalled = [this](const DiskWaits::value_type& wait) {
    const auto previous = previous_disk_waits_.find(wait.first);
    return previous != previous_disk_waits_.end() && previous->second == wait.second;
  };
  if (waits.contains(call.thread) || (may_block && has_progressed)) {
    timing->unexcused_ns = 0;
  } else if (may_block ? !waits.empty() : std::ranges::any_of(waits, is_stalled)) {
    timing->unexcused_ns -= elapsed_ns;
  }
}

Watchdog::Watchdog(Deadlines deadlines, CallTimer::Listener listener)
    : timer_(deadlines, std::move(listener)),
      thread_([this, deadlines] { RunLoop(!deadlines.stops_only_hangs); }) {}

Watchdog::~Watchdog() {
  {
    const std::lock_guard lock(mutex_);
    is_stopping_ = true;
  }
  stop_.notify_one();
  thread_.join();
}

void Watchdog::Add(const CompletionSource* source) {
  const std::lock_guard lock(mutex_);
  sources_.push_back(source);
}

void Watchdog::Remove(const CompletionSource* source) {
  const std::lock_guard lock(mutex_);
  std::erase(sources_, source);
}

std::vector<SlowCall> Watchdog::ListSlowCalls() const {
  const std::lock_guard lock(mutex_);
  return slow_calls_;
}

// Precise deadlines need frequent samples, but only for a second after a sample has found a call.
void Watchdog::RunLoop(bool is_precise) {
  using std::chrono::nanoseconds;
  using std::chrono::steady_clock;
  constexpr nanoseconds kBusyPeriod = std::chrono::milliseconds(25);
  constexpr nanoseconds kQuietPeriod = std::chrono::milliseconds(500);
  constexpr nanoseconds kAlertTime = std::chrono::seconds(1);
  pthread_setname_np(pthread_self(), "kw-watchdog");
  auto sampled_at = steady_clock::now();
  auto alert_until = sampled_at + kAlertTime;
  std::unique_lock lock(mutex_);
  while (true) {
    const nanoseconds period = is_precise && sampled_at < alert_until ? kBusyPeriod : kQuietPeriod;
    if (stop_.wait_for(lock, period, [this] { return is_stopping_; })) return;
    const auto now = steady_clock::now();
    const nanoseconds elapsed = std::min<nanoseconds>(now - std::exchange(sampled_at, now), 2 * period);
    std::vector<OpenCall> calls = ListOpenCalls();
    // Completions have long deadlines, and a plugin can leave thousands of them open permanently.
    if (!calls.empty()) alert_until = now + kAlertTime;
    // A wrapper's completion waits for that of the inner plugin, which was created later.
    for (const CompletionSource* source : std::views::reverse(sources_)) source->ListPending(&calls);
    lock.unlock();
    std::vector<SlowCall> slow_calls = timer_.AddSample(calls, static_cast<uint64_t>(elapsed.count()));
    lock.lock();
    slow_calls_ = std::move(slow_calls);
  }
}

}  // namespace keyway::supervision
