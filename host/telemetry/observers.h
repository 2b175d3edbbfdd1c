// SPDX-License-Identifier: Apache-2.0
//
// Observers: gives the plugins that are request observers (keyway/observer.h) what was done for clients, on a thread of
// its own. [core] fills a batch as long as that thread is busy and hands it over as a whole; batches come back to be
// filled again, so that neither allocates nor takes a lock in the long run.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <thread>
#include <vector>

#include "kernel/base/clock.h"
#include "kernel/base/inbox.h"
#include "kernel/base/metrics.h"
#include "kernel/base/limits.h"
#include "keyway/observer.h"

namespace keyway::core {

struct ObserverRole {
  kw_plugin* plugin;
  const kw_request_observer* table;
};

// Requests that have ended, with all that they point to. Of one thread at a time.
class ObservedBatch : public InboxNode {
 public:
  explicit ObservedBatch(size_t bytes) : memory_(new char[bytes]), bytes_(bytes) {}

  // Copies it. False: no room. An empty batch has room for anything.
  bool Add(const kw_observed& request);
  void Clear();
  const std::vector<kw_observed*>& all() const { return all_; }
  // Of memory that it holds.
  size_t bytes() const { return bytes_; }

 private:
  template <typename T>
  T* Take(const T* from, size_t count);
  kw_slice Keep(kw_slice bytes) { return {Take(bytes.ptr, bytes.len), bytes.len}; }

  std::unique_ptr<char[]> memory_;
  size_t bytes_;
  size_t used_ = 0;
  std::vector<kw_observed*> all_;
};

class Observers {
 public:
  // At least one; `clock` and `registry` outlive this.
  Observers(std::vector<ObserverRole> roles, Clock* clock, MetricsRegistry* registry);
  ~Observers() { Stop(); }
  // [control] Offers what is left once more.
  void Stop();

  // ---- [core] ----
  // Of a request that ends now.
  void Add(const kw_observed& request);
  // The end of a turn.
  void Flush(bool is_last = false);

  // ---- [any] ----
  // Adds a request that an API plugin has ended by itself. It has the full size and its times.
  void Tell(const kw_observed& request);
  // Whether so much waits for an observer that needs all that clients have to wait, too.
  bool is_full() const {
    return needs_all_ && waiting_bytes_.load(std::memory_order_relaxed) >= kObservedBytesMax;
  }

 private:
  static constexpr size_t kBatchBytes = 128u << 10;
  static constexpr uint64_t kBatchNs = 5'000'000;  // A busy node wakes the thread so often, not each turn.
  static constexpr unsigned kOfferAgainUs = 50'000;
  static constexpr size_t kSparesMax = 16;

  void Push(std::unique_ptr<ObservedBatch> batch);
  std::unique_ptr<ObservedBatch> NewBatch();
  void Run();
  void Offer(const ObservedBatch& batch);

  const std::vector<ObserverRole> roles_;
  const bool needs_all_;  // One of them does.
  Clock* const clock_;
  uint64_t* const metric_dropped_;
  uint64_t* const metric_waiting_;

  std::unique_ptr<ObservedBatch> filling_;  // [core]
  uint64_t filling_since_ns_ = 0;
  std::vector<std::unique_ptr<ObservedBatch>> spares_;

  Inbox full_;   // To the thread.
  Inbox empty_;  // And back.
  std::atomic<size_t> waiting_bytes_{0};
  std::atomic<bool> is_stopping_{false};
  std::thread thread_;
};

}  // namespace keyway::core
