// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/observers.h"

#include <pthread.h>
#include <unistd.h>

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <utility>

#include "kernel/base/caller.h"
#include "kernel/base/check.h"

namespace keyway::core {
namespace {

constexpr size_t kCacheLineBytes = 64;
constexpr size_t kAlignment = alignof(kw_observed);
static_assert(kAlignment >= alignof(kw_touch));

constexpr size_t Aligned(size_t bytes) { return (bytes + kAlignment - 1) / kAlignment * kAlignment; }

size_t BytesOf(const kw_observed& request) {
  size_t bytes = sizeof request + request.touch_count * sizeof(kw_touch);
  const kw_caller& caller = request.caller;
  for (const size_t text :
       {caller.name.len, caller.address.len + caller.trace_bytes, request.subject.len, request.role.len,
        request.setting_value.len}) {
    bytes += Aligned(text);
  }
  for (size_t i = 0; i < request.touch_count; ++i) {
    bytes += Aligned(request.touches[i].key.len) + Aligned(request.touches[i].end.len);
  }
  return bytes;
}

}  // namespace

// ---- ObservedBatch ---------------------------------------------------------------------------------------

template <typename T>
T* ObservedBatch::Take(const T* from, size_t count) {
  T* const copy = reinterpret_cast<T*>(memory_.get() + used_);
  if (count != 0) std::memcpy(static_cast<void*>(copy), from, count * sizeof(T));
  used_ += Aligned(count * sizeof(T));
  return copy;
}

bool ObservedBatch::Add(const kw_observed& request) {
  const size_t bytes = BytesOf(request);
  if (bytes > bytes_ - used_) {
    if (!all_.empty()) return false;
    memory_.reset(new char[bytes]);
    bytes_ = bytes;
  }
  kw_observed* const copy = Take(&request, 1);
  kw_touch* const touches = Take(request.touches, request.touch_count);
  for (size_t i = 0; i < request.touch_count; ++i) {
    touches[i].key = Keep(touches[i].key);
    touches[i].end = Keep(touches[i].end);
  }
  copy->touches = touches;
  copy->subject = Keep(request.subject);
  copy->role = Keep(request.role);
  copy->setting_value = Keep(request.setting_value);
  kw_caller& caller = copy->caller;
  caller.name = Keep(ToSlice(DisplayNameOf(caller)));
  if (caller.kind == KW_CALLER_EXTERNAL) {
    caller.kind = KW_CALLER_USER;  // An observer of an earlier ABI names the person too.
    copy->flags |= KW_OBSERVED_EXTERNAL;
  }
  caller.address.ptr = Take(caller.address.ptr, caller.address.len + caller.trace_bytes);
  KW_DCHECK(used_ <= bytes_);
  all_.push_back(copy);
  // The observers' thread has read this memory last. The next one is mostly as long.
  for (size_t at = used_; at < std::min(used_ + bytes, bytes_); at += kCacheLineBytes) {
    __builtin_prefetch(memory_.get() + at, 1);
  }
  return true;
}

void ObservedBatch::Clear() {
  all_.clear();
  used_ = 0;
}

// ---- Observers -------------------------------------------------------------------------------------------

Observers::Observers(std::vector<ObserverRole> roles, Clock* clock, MetricsRegistry* registry)
    : roles_(std::move(roles)),
      needs_all_(
          std::any_of(roles_.begin(), roles_.end(),
                      [](const ObserverRole& role) { return role.table->needs_all(role.plugin) != 0; })),
      clock_(clock),
      metric_dropped_(registry->Counter(
          "keyway_observer_dropped_total",
          "Finished requests that were not passed to observers because their queue was full.")),
      metric_waiting_(registry->Gauge("keyway_observer_waiting_bytes",
                                      "Bytes of finished requests that are queued for observers.")) {
  thread_ = std::thread([this] { Run(); });
}

void Observers::Stop() {
  if (!thread_.joinable()) return;
  is_stopping_.store(true);
  full_.Push(new ObservedBatch(0));  // Wakes it.
  thread_.join();
  for (Inbox* inbox : {&full_, &empty_}) {
    for (InboxNode* node = inbox->Take(); node != nullptr;) {
      delete static_cast<ObservedBatch*>(std::exchange(node, node->next));
    }
  }
}

void Observers::Add(const kw_observed& request) {
  if (filling_ != nullptr && filling_->Add(request)) return;
  if (filling_ != nullptr) Push(std::move(filling_));
  filling_ = NewBatch();
  filling_since_ns_ = clock_->MonoNs();
  KW_CHECK(filling_->Add(request));
}

std::unique_ptr<ObservedBatch> Observers::NewBatch() {
  for (InboxNode* node = empty_.Take(); node != nullptr;) {
    std::unique_ptr<ObservedBatch> spare(static_cast<ObservedBatch*>(std::exchange(node, node->next)));
    if (spare->bytes() == kBatchBytes && spares_.size() < kSparesMax) spares_.push_back(std::move(spare));
  }
  if (spares_.empty()) return std::make_unique<ObservedBatch>(kBatchBytes);
  std::unique_ptr<ObservedBatch> batch = std::move(spares_.back());
  spares_.pop_back();
  return batch;
}

void Observers::Flush(bool is_last) {
  if (filling_ == nullptr) return;
  const bool is_idle = waiting_bytes_.load(std::memory_order_relaxed) == 0;
  if (is_last || (is_idle && clock_->MonoNs() >= filling_since_ns_ + kBatchNs)) Push(std::move(filling_));
}

void Observers::Tell(const kw_observed& request) {
  auto batch = std::make_unique<ObservedBatch>(0);
  KW_CHECK(batch->Add(request));
  Push(std::move(batch));
}

void Observers::Push(std::unique_ptr<ObservedBatch> batch) {
  const size_t waiting = waiting_bytes_.fetch_add(batch->bytes()) + batch->bytes();
  // What was under way when clients had to wait has room, too.
  if (waiting > (needs_all_ ? 2 : 1) * kObservedBytesMax) {
    waiting_bytes_.fetch_sub(batch->bytes());
    return keyway::Add(metric_dropped_, batch->all().size());
  }
  Set(metric_waiting_, static_cast<int64_t>(waiting));
  full_.Push(batch.release());
}

// ---- the thread ------------------------------------------------------------------------------------------

void Observers::Run() {
  pthread_setname_np(pthread_self(), "kw-observe");
  while (true) {
    const bool is_stopping = is_stopping_.load();  // First: what came before the stop is still taken.
    InboxNode* node = full_.Take();
    if (node == nullptr && is_stopping) return;
    if (node == nullptr) full_.Wait();
    while (node != nullptr) {
      std::unique_ptr<ObservedBatch> batch(static_cast<ObservedBatch*>(std::exchange(node, node->next)));
      Offer(*batch);
      const size_t bytes = batch->bytes();
      batch->Clear();
      empty_.Push(batch.release());
      Set(metric_waiting_, static_cast<int64_t>(waiting_bytes_.fetch_sub(bytes) - bytes));
    }
  }
}

void Observers::Offer(const ObservedBatch& batch) {
  const std::vector<kw_observed*>& all = batch.all();
  const uint64_t wall_ns = clock_->WallNs() - clock_->MonoNs();
  for (kw_observed* request : all) request->wall_ns = wall_ns + request->at_ns[KW_AT_ANSWER];
  for (const ObserverRole& role : roles_) {
    for (size_t taken = 0; taken < all.size();) {
      const bool is_last = is_stopping_.load();
      taken += std::min(role.table->observe(role.plugin, all.data() + taken, all.size() - taken),
                        all.size() - taken);
      if (taken == all.size()) break;
      if (is_last) {
        keyway::Add(metric_dropped_, all.size() - taken);
        break;
      }
      usleep(kOfferAgainUs);
    }
  }
}

}  // namespace keyway::core
