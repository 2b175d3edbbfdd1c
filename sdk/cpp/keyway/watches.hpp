// SPDX-License-Identifier: Apache-2.0
//
// The watches of one client, for API plugins with a thread for each: it waits for event() beside its socket.
//
//   Watches watches(host, caller);
//   watches.Open(Slice("config/"), Slice(EndOfPrefix("config/")), &mine);
//   ... when watches.event() is readable:
//   watches.Take([&](void* mine, const kw_event& event) { ... });
#pragma once

#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>
#include <deque>
#include <mutex>
#include <utility>

#include "keyway/error.hpp"
#include "keyway/kernel.h"
#include "keyway/log.hpp"

namespace keyway {

// Everything but Deliver() is for the client's thread.
class Watches {
 public:
  // `caller`: who asks; its slices outlive this.
  Watches(const kw_host* host, const kw_caller& caller)
      : host_(host), kernel_(HostService<kw_kernel>(host, KW_KERNEL)), caller_(caller) {}
  Watches(const Watches&) = delete;
  Watches& operator=(const Watches&) = delete;
  // Waits for the end of each watch: until then the kernel has a pointer to this.
  ~Watches() {
    for (const Watch& each : watches_) kernel_->watch_close(host_, each.id);
    while (open_ != 0) Take([](void*, const kw_event&) {});
    if (event_ >= 0) ::close(event_);
  }

  // Readable when there is something to take; negative: there is no watch.
  int event() const { return event_; }
  // Those that have not ended. One ends by itself if the caller may not read the keys any more, for instance.
  size_t open() const { return open_; }

  // Why the kernel last ended a watch. The code is KW_OK if it has ended none.
  const kw_error& last_end() const { return last_end_; }
  // Returns when Take() would not block.
  void Wait() const {
    pollfd ready = {event_, POLLIN, 0};
    while (event_ >= 0 && ::poll(&ready, 1, -1) < 0 && errno == EINTR) continue;
  }

  // Of the changes from now on. `ctx` comes back with each. False: this process has no file descriptor left.
  bool Open(kw_slice key, kw_slice end, void* ctx) {
    if (event_ < 0) event_ = ::eventfd(0, EFD_CLOEXEC);
    if (event_ < 0) return false;
    Watch& added = watches_.emplace_back(Watch{0, ctx});
    kw_watch watch = {};
    watch.size = sizeof watch;
    watch.caller = caller_;
    watch.key = key;
    watch.end = end;
    watch.credit_bytes = kCreditBytes;
    watch.sink = &sink_;
    watch.ctx = &added;
    added.id = kernel_->watch_open(host_, &watch);
    open_ += 1;
    return true;
  }

  // Waits for news, and calls `tell(ctx, event)` for each change. While that waits for a slow client, the kernel holds
  // back what goes beyond a MiB a watch.
  template <typename Tell>
  void Take(Tell tell) {
    eventfd_t count;
    ::eventfd_read(event_, &count);
    std::unique_lock lock(mutex_);
    const std::deque<kw_delivery*> deliveries = std::exchange(deliveries_, {});
    lock.unlock();
    for (kw_delivery* delivery : deliveries) {
      for (size_t i = 0; i < delivery->batch_count; ++i) {
        const kw_watch_batch& batch = delivery->batches[i];
        const auto& watch = *static_cast<const Watch*>(batch.watch_ctx);
        for (size_t k = 0; k < batch.event_count; ++k) tell(watch.ctx, *batch.events[k]);
        if (batch.kind == KW_WATCH_EVENTS) kernel_->watch_credit(host_, watch.id, batch.credit_bytes);
        if (batch.kind == KW_WATCH_CANCELED) open_ -= 1;
        if (batch.kind == KW_WATCH_CANCELED && batch.code != KW_OK) {
          FailDetail(&last_end_, batch.code, batch.detail, "the node has ended the watch");
        }
      }
      delivery->release(delivery);
    }
  }

 private:
  static constexpr uint64_t kCreditBytes = 1 << 20;
  struct Watch {
    uint64_t id;
    void* ctx;
  };

  // [core]
  static void Deliver(void* self, kw_delivery* delivery) {
    auto* const watches = static_cast<Watches*>(self);
    std::lock_guard lock(watches->mutex_);  // To the end: once it is free, all this may be gone.
    watches->deliveries_.push_back(delivery);
    ::eventfd_write(watches->event_, 1);
  }

  const kw_host* const host_;
  const kw_kernel* const kernel_;
  const kw_caller caller_;
  const kw_watch_sink sink_ = {this, &Deliver};
  int event_ = -1;
  std::deque<Watch> watches_;  // In place: each is the ctx of its watch.
  size_t open_ = 0;
  kw_error last_end_ = NoError();
  std::mutex mutex_;
  std::deque<kw_delivery*> deliveries_;  // Guarded by mutex_.
};

}  // namespace keyway
