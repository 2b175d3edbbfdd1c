// SPDX-License-Identifier: Apache-2.0
//
// What API plugins ask of open watches, on its way into the core. A stream that ends closes half a million at once: a turn
// takes a millisecond of them, and the rest waits here, in order. Requests, frames and ticks pass them.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <utility>

#include "kernel/base/clock.h"
#include "kernel/base/executor.h"

namespace keyway::core {

class WatchCalls {
 public:
  // Both outlive this, and what it has put into `inbox` is not run after its end.
  WatchCalls(Inbox* inbox, Clock* clock) : inbox_(inbox), clock_(clock) {}

  // [any] `call` runs on [core], after those that were added before, and after all that is in the inbox now.
  void Add(std::function<void()> call) {
    std::unique_lock lock(mutex_);
    added_.push_back(std::move(call));
    if (std::exchange(is_announced_, true)) return;
    lock.unlock();
    Announce();
  }

 private:
  static constexpr uint64_t kNsPerTurn = 1'000'000;

  void Announce() {
    inbox_->Push(new Command([this] { RunSome(); }, InboxKind::kClientCommand));
  }
  // By the clock: one call names one watch, another a million.
  void RunSome() {
    const uint64_t end_ns = clock_->MonoNs() + kNsPerTurn;
    while (!taken_.empty()) {
      taken_.front()();
      taken_.pop_front();
      if (clock_->MonoNs() >= end_ns) return Announce();
    }
    if (Take()) Announce();  // Not now: the opening of their watches may still be in the inbox.
  }
  // False: there are none, and the next one announces itself.
  bool Take() {
    std::lock_guard lock(mutex_);
    taken_.swap(added_);
    is_announced_ = !taken_.empty();
    return is_announced_;
  }

  Inbox* const inbox_;
  Clock* const clock_;
  std::deque<std::function<void()>> taken_;  // [core]
  std::mutex mutex_;                         // Guards what follows.
  std::deque<std::function<void()>> added_;
  bool is_announced_ = false;  // RunSome() is in the inbox, or runs.
};

}  // namespace keyway::core
