// SPDX-License-Identifier: Apache-2.0
//
// What leaves the hub: events (created once, shared by all deliveries that have them) and the outbox that
// collects the batches of each sink. Filled on [core]; released by any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <memory>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/container/inlined_vector.h"
#include "kernel/base/bytes.h"
#include "kernel/base/reply.h"
#include "keyway/kernel.h"

namespace keyway::watch {

inline constexpr uint64_t kEventOverheadBytes = 64;  // Of credit, beside record and previous record.

class EventStore {
 public:
  static EventStore* New() { return new EventStore; }
  void Ref() { references_.fetch_add(1, std::memory_order_relaxed); }
  void Unref() {
    if (references_.fetch_sub(1, std::memory_order_acq_rel) == 1) delete this;
  }
  // Before Unref(): if nobody else has it, as when no watch had credit, gives up so many of its records. False: there are
  // more.
  bool DropIfAlone(size_t* work);
  // Without a value of `prev` the event has none.
  const kw_event* Add(uint32_t kind, int64_t mod_revision, const SharedBytes& record,
                      const SharedBytes& prev);
  // Memory that lives as long as the events.
  template <typename T>
  T* Make() {
    return arena_.New<T>();
  }
  // For up to `count` events, not initialized.
  const kw_event** NewList(size_t count) { return arena_.NewRaw<const kw_event*>(count); }

 private:
  EventStore() = default;
  ~EventStore() = default;

  std::atomic<uint32_t> references_{1};
  Arena arena_;
  std::deque<SharedBytes> held_;  // Grows without moving a million of them.
};

// The events that the batches of one delivery point to: mostly one store.
using EventStores = absl::InlinedVector<EventStore*, 1>;

// What the receiver of a sink has given back, ever. Its deliveries may outlive the sink. [any]
struct Released {
  std::atomic<uint64_t> deliveries{0}, batches{0};
};

// The batches for one kw_watch_sink, and how many watches it has.
struct Sink {
  const kw_watch_sink* target = nullptr;
  size_t watches = 0;
  std::vector<kw_watch_batch> batches;
  EventStores stores;     // What they point to; a reference each.
  size_t last_count = 0;  // Of the batches of the last delivery.
  uint64_t sent_deliveries = 0, sent_batches = 0;
  const std::shared_ptr<Released> released = std::make_shared<Released>();
  struct Waiting {
    uint64_t watch_id, delivery;
  };
  std::deque<Waiting> waiting;  // For room: see Outbox::HasRoom().
};

class Outbox {
 public:
  // `unreleased_max`: batches of one sink.
  explicit Outbox(size_t unreleased_max) : unreleased_max_(unreleased_max) {}
  ~Outbox();
  Outbox(const Outbox&) = delete;
  Outbox& operator=(const Outbox&) = delete;

  // Stays valid while it has watches, or else until Flush(). The caller adds a watch or a batch.
  Sink* SinkOf(const kw_watch_sink* target);
  // A new batch, zero but for kind, context and revision, at the end of what goes to `sink`. Of kind EVENTS
  // it gets events of `maybe_events`.
  kw_watch_batch* Add(Sink* sink, uint32_t kind, void* watch_ctx, int64_t revision,
                      EventStore* maybe_events = nullptr);
  // Whether there may be more events for a watch whose last ones were in that delivery; they count from 1. Credit bounds
  // what each watch has on its way, but not what thousands have together: a receiver that does not keep up gets one
  // batch at a time for each.
  bool HasRoom(const Sink& sink, uint64_t delivery) const {
    return sink.sent_batches - sink.released->batches.load(std::memory_order_relaxed) <= unreleased_max_ ||
           delivery <= sink.released->deliveries.load(std::memory_order_relaxed);
  }
  // A watch for which there is none.
  void Wait(Sink* sink, Sink::Waiting watch);
  // The id of the first one for which there is room again, which may have ended meanwhile; 0: there is none.
  uint64_t TakeWaiting();
  // Where this turn puts its events; whoever needs it longer takes a reference.
  EventStore* events();
  // One deliver() for each sink that has batches, in the order of their first batch.
  void Flush(uint64_t cluster_id, uint64_t member_id, uint64_t raft_term);

 private:
  const size_t unreleased_max_;
  absl::flat_hash_map<const kw_watch_sink*, std::unique_ptr<Sink>> sinks_;
  std::vector<Sink*> dirty_;  // Those that have batches,
  std::vector<Sink*> full_;   // and those that have watches waiting.
  EventStore* maybe_events_ = nullptr;
};

}  // namespace keyway::watch
