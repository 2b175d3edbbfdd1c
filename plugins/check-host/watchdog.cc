// SPDX-License-Identifier: Apache-2.0
#include "watchdog.h"

#include <algorithm>

namespace keyway::check {
namespace {

constexpr uint64_t kLookNs = 25'000'000;
constexpr uint64_t kQuietLookNs = 500'000'000;
constexpr uint64_t kAlertNs = 1'000'000'000;  // The looks stay frequent for so long after one has found a call.

}  // namespace

Watchdog::Watchdog(const Clock& clock, const Logger& log, Deadlines deadlines)
    : clock_(clock), log_(log), deadlines_(deadlines), thread_([this] { Run(); }) {}

Watchdog::~Watchdog() {
  {
    std::lock_guard lock(mutex_);
    is_stopping_ = true;
  }
  stop_.notify_one();
  thread_.join();
}

void Watchdog::Add(const PendingCalls* calls) {
  std::lock_guard lock(mutex_);
  pending_.push_back(calls);
}

void Watchdog::Remove(const PendingCalls* calls) {
  std::lock_guard lock(mutex_);
  std::erase(pending_, calls);
}

void Watchdog::Run() {
  EnterOwnThread("kw-watchdog");
  uint64_t last_ns = clock_.MonoNs();
  const bool has_clock = last_ns != 0;
  for (uint64_t alert_until_ns = kAlertNs;;) {
    const uint64_t period_ns = now_ns_ < alert_until_ns ? kLookNs : kQuietLookNs;
    {
      std::unique_lock lock(mutex_);
      if (stop_.wait_for(lock, std::chrono::nanoseconds(period_ns), [this] { return is_stopping_; })) return;
    }
    const uint64_t time_ns = has_clock ? clock_.MonoNs() : last_ns + period_ns;
    now_ns_ += std::min(time_ns - last_ns, 2 * period_ns);
    last_ns = time_ns;
    Look();
    if (!watched_.empty()) alert_until_ns = now_ns_ + kAlertNs;
  }
}

void Watchdog::Look() {
  for (auto& [key, watched] : watched_) watched.is_seen = false;
  for (const CallStack& stack : AllCallStacks()) {
    const uint32_t depth = std::min<uint32_t>(stack.depth.load(std::memory_order_acquire), kFramesMax);
    for (uint32_t i = 0; i < depth; ++i) {
      const CallFrame& frame = stack.frames[i];
      const uint64_t sequence = frame.sequence.load(std::memory_order_relaxed);
      const Subject* subject = frame.subject.load(std::memory_order_relaxed);
      const Function* function = frame.function.load(std::memory_order_relaxed);
      // Left, or entered anew, while it was read.
      if (stack.depth.load(std::memory_order_acquire) <= i ||
          frame.sequence.load(std::memory_order_relaxed) != sequence) {
        continue;
      }
      LookAt(&frame, sequence, *subject, *function, false);
    }
  }
  {
    std::lock_guard lock(mutex_);
    for (const PendingCalls* calls : pending_) {
      calls->ForEachPending([&](const PendingCall& call) {
        LookAt(&call, call.generation.load(std::memory_order_relaxed), calls->subject(), *call.function,
               true);
      });
    }
  }
  std::erase_if(watched_, [](const auto& entry) { return !entry.second.is_seen; });
}

void Watchdog::LookAt(const void* key, uint64_t sequence, const Subject& subject, const Function& function,
                      bool is_completion) {
  Watched& watched = watched_[key];
  if (watched.since_ns == 0 || watched.sequence != sequence) {
    watched = {sequence, std::max<uint64_t>(now_ns_, 1), false, true};
    return;
  }
  watched.is_seen = true;
  const uint64_t lasted_ns = now_ns_ - watched.since_ns;
  const bool is_control = function.thread == KW_THREAD_CONTROL || (is_completion && function.is_long);
  const bool is_quick =
      !is_completion && !function.is_timed_by_host &&
      (function.thread == KW_THREAD_CORE || function.thread == KW_THREAD_OTHER);
  const uint64_t warn_ns = is_quick ? deadlines_.core_warn_ns : deadlines_.warn_ns;
  const uint64_t stop_ns = is_control ? deadlines_.control_stop_ns
                           : is_quick ? deadlines_.stop_ns
                                      : deadlines_.disk_stop_ns;
  if (lasted_ns >= stop_ns && !function.is_timed_by_host) {
    subject.Condemn(function.name, "within-the-deadline",
                    absl::StrCat(is_completion ? "has not called done() for " : "has not returned for ",
                                 lasted_ns / 1'000'000, " ms"));
  }
  if (watched.is_warned || lasted_ns < warn_ns) return;
  watched.is_warned = true;
  log_.Warn("plugin_call_slow", {{"plugin", std::string_view(subject.plugin())},
                                 {"function", function.name},
                                 {"waits_for", is_completion ? "completion" : "return"},
                                 {"ms", lasted_ns / 1'000'000}});
}

}  // namespace keyway::check
