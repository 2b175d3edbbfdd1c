// SPDX-License-Identifier: Apache-2.0
#include "kernel/watch/event_store.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/base/watch_delivery.h"

namespace keyway::watch {
namespace {

// One delivery owns its batches and a reference to their events.
struct Delivery : kw_delivery {
  std::vector<kw_watch_batch> owned;
  EventStores stores;
  std::shared_ptr<Released> released;

  static void Release(kw_delivery* delivery) {
    auto* self = static_cast<Delivery*>(delivery);
    for (EventStore* store : self->stores) store->Unref();
    self->released->batches.fetch_add(self->owned.size(), std::memory_order_relaxed);
    self->released->deliveries.fetch_add(1, std::memory_order_relaxed);
    delete self;
  }
};

}  // namespace

const kw_event* EventStore::Add(uint32_t kind, int64_t mod_revision, const SharedBytes& record,
                                const SharedBytes& prev) {
  kw_event* event = arena_.New<kw_event>();
  event->kind = kind;
  event->mod_revision = mod_revision;
  event->record = record.slice();
  held_.push_back(record);
  if (prev.has_value()) {
    event->prev = prev.slice();
    held_.push_back(prev);
  }
  return event;
}

bool EventStore::DropIfAlone(size_t* work) {
  if (references_.load(std::memory_order_acquire) != 1) return true;
  const size_t count = std::min(*work, held_.size());
  held_.resize(held_.size() - count);
  *work -= count;
  return held_.empty();
}

Outbox::~Outbox() {
  for (auto& [target, sink] : sinks_) {
    for (EventStore* store : sink->stores) store->Unref();
  }
  if (maybe_events_ != nullptr) maybe_events_->Unref();
}

Sink* Outbox::SinkOf(const kw_watch_sink* target) {
  std::unique_ptr<Sink>& sink = sinks_[target];
  if (sink == nullptr) {
    sink = std::make_unique<Sink>();
    sink->target = target;
  }
  return sink.get();
}

kw_watch_batch* Outbox::Add(Sink* sink, uint32_t kind, void* watch_ctx, int64_t revision,
                            EventStore* maybe_events) {
  if (sink->batches.empty()) {
    dirty_.push_back(sink);
    sink->batches.reserve(sink->last_count);
  }
  kw_watch_batch* batch = &sink->batches.emplace_back();
  batch->kind = kind;
  batch->watch_ctx = watch_ctx;
  batch->revision = revision;
  if (maybe_events != nullptr && (sink->stores.empty() || sink->stores.back() != maybe_events)) {
    maybe_events->Ref();
    sink->stores.push_back(maybe_events);
  }
  return batch;
}

void Outbox::Wait(Sink* sink, Sink::Waiting watch) {
  if (sink->waiting.empty()) full_.push_back(sink);
  sink->waiting.push_back(watch);
}

uint64_t Outbox::TakeWaiting() {
  const auto at = std::find_if(full_.begin(), full_.end(), [this](const Sink* sink) {
    return HasRoom(*sink, sink->waiting.front().delivery);
  });
  if (at == full_.end()) return 0;
  std::deque<Sink::Waiting>& waiting = (*at)->waiting;
  const uint64_t id = waiting.front().watch_id;
  waiting.pop_front();
  if (waiting.empty()) full_.erase(at);
  return id;
}

EventStore* Outbox::events() {
  if (maybe_events_ == nullptr) maybe_events_ = EventStore::New();
  return maybe_events_;
}

void Outbox::Flush(uint64_t cluster_id, uint64_t member_id, uint64_t raft_term) {
  for (Sink* sink : dirty_) {
    auto* delivery = new Delivery;
    delivery->size = sizeof(kw_delivery);
    delivery->cluster_id = cluster_id;
    delivery->member_id = member_id;
    delivery->raft_term = raft_term;
    delivery->owned = std::exchange(sink->batches, {});
    delivery->batches = delivery->owned.data();
    delivery->batch_count = sink->last_count = delivery->owned.size();
    delivery->release = &Delivery::Release;
    delivery->stores = std::move(sink->stores);
    sink->stores.clear();
    delivery->released = sink->released;
    ++sink->sent_deliveries;
    sink->sent_batches += delivery->batch_count;
    const kw_watch_sink* target = sink->target;
    // A watch can only go together with a batch, its CANCELED; so no idle sink is missed here.
    if (sink->watches == 0) {
      std::erase(full_, sink);
      sinks_.erase(target);
    }
    deliver_to_sink(target, delivery);
  }
  dirty_.clear();
  if (maybe_events_ != nullptr) std::exchange(maybe_events_, nullptr)->Unref();
}

}  // namespace keyway::watch
