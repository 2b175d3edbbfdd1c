// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/admission/intake.h"

#include <algorithm>
#include <span>
#include <utility>

#include "kernel/base/request_weight.h"
#include "kernel/mvcc/mvcc.h"
#include "kernel/service/verbs.h"

namespace keyway::core {
namespace {

using mvcc::kBytesPerKey;

constexpr size_t kCostMax = 4096;  // Counting a transaction stops here.

// Up to a thousand keys of a range that is compared or deleted are counted before it is proposed.
size_t BytesOf(kw_slice key, kw_slice end) {
  return key.len + (end.len == 0 ? 0 : end.len + 3 * kBytesPerKey);
}

// It has not been checked yet.
void AddBytes(const kw_txn& txn, size_t depth, size_t bytes_max, size_t* bytes) {
  *bytes += (txn.cmp_count + txn.then_count + txn.else_count) * kBytesPerKey;
  if (*bytes > bytes_max || depth > mvcc::kTxnDepthMax) return;
  for (const kw_cmp& cmp : std::span(txn.cmps, txn.cmp_count))
    *bytes += BytesOf(cmp.key, cmp.end) + cmp.value.len;
  for (const auto ops : {std::span(txn.then_ops, txn.then_count), std::span(txn.else_ops, txn.else_count)}) {
    for (const kw_op& op : ops) {
      if (op.kind == KW_OP_PUT) *bytes += op.key.len + op.value.len;
      if (op.kind == KW_OP_DELETE) *bytes += BytesOf(op.key, op.end);
      if (op.kind == KW_OP_RANGE) *bytes += op.range->key.len + op.range->end.len;
      if (op.kind == KW_OP_TXN) AddBytes(*op.txn, depth + 1, bytes_max, bytes);
    }
  }
}

}  // namespace

size_t WeightOf(const kw_txn& txn, size_t keys_max) {
  size_t bytes = 0;
  AddBytes(txn, 0, std::min(keys_max, SIZE_MAX / kBytesPerKey) * kBytesPerKey, &bytes);
  return bytes / kBytesPerKey;
}

size_t EstimateWriteCost(const kw_request& request) {
  const Verb* const verb = VerbOf(request);
  if (verb == nullptr || verb->way != Way::kPropose) return 0;
  return verb->weigh == nullptr ? 1 : std::clamp<size_t>(verb->weigh(request, kCostMax), 1, kCostMax);
}

size_t Intake::GetFreeKeys(const Queue& queue) const {
  // A member with one of these faults redirects waiting writes, and those in flight may never make room for them.
  if (&queue == &direct_ || is_closed_ || self_->node.impairment >= KW_IMPAIRED_CUT_OFF) return SIZE_MAX;
  const bool is_small = &queue == &small_;
  // While committed entries wait for apply, the latency comes from a queue that a wider window would only lengthen.
  const bool is_apply_behind = raft_ != nullptr && raft_->applied_index() < raft_->applicable_index();
  const auto get_free_keys = [&](const WindowSize& size) {
    return queue.window.GetFreeKeys(is_small ? size.small_keys : size.large_keys,
                                    is_apply_behind ? 0 : size.keys_per_ms, self_->now_ms());
  };
  if (!contention_.is_contended()) return get_free_keys(kWideWindow);
  const size_t unstored_bytes = checkpointer_->unstored_bytes();
  const size_t free_keys =
      get_free_keys(unstored_bytes < kContendedUnstoredBytesMax ? kNarrowWindow : WindowSize{kSmallKeysMax, 0, 0});
  // The last quarter of the engine's write buffer is left to the light clients.
  if (is_apply_behind || unstored_bytes >= self_->config.memory.unstored_bytes_max / 4 * 3) return free_keys;
  return std::max(free_keys, std::min(queue.earned_keys, get_free_keys(kWideWindow)));
}

// The large ones get less than apply does in a turn: else they would wait in the log, before the small ones. Of
// megabytes that is one, which is copied three times on its way to a follower.
void Intake::BeginTurn(size_t keys) {
  contention_.BeginTurn(self_->now_ms());
  const uint64_t elapsed_ms = self_->now_ms() - std::exchange(turn_ms_, self_->now_ms());
  for (Queue* queue : {&direct_, &small_, &large_}) {
    const size_t rate = queue == &small_ ? kSmallBacklogKeysPerMs : kLargeBacklogKeysPerMs;
    queue->earned_keys =
        queue->waiting.empty() ? 0 : std::min(queue->earned_keys + rate * elapsed_ms, rate * kLatencyMsMax);
    if (queue->waiting.empty() && queue->window.in_flight() == 0) queue->window.RestartStallTimer(self_->now_ms());
    const size_t turn_keys = std::max<size_t>(queue == &small_ ? keys : keys / 4, 1);
    queue->keys_left = std::min(turn_keys, GetFreeKeys(*queue));
  }
}

bool Intake::Holds(kw_request* request) {
  const size_t cost = EstimateWriteCost(*request);
  const bool is_loaded = size() != 0 || small_.window.in_flight() > kNarrowWindow.small_keys ||
                         large_.window.in_flight() > kNarrowWindow.large_keys;
  // Reads count too, because a linearizable read waits for the writes that are committed before it.
  if ((cost != 0 || is_loaded) && !IsUrgent(*request)) {
    contention_.AddRequest(request->caller, std::max<size_t>(cost, 1), is_loaded);
  }
  if (cost == 0) return false;
  const auto only_reads = VerbOf(*request)->only_reads;
  const bool is_direct = IsUrgent(*request) || (only_reads != nullptr && only_reads(*request));
  Queue& queue = is_direct ? direct_ : (cost <= kSmallKeysMax ? small_ : large_);
  if (queue.keys_left == 0 || !queue.waiting.empty()) {
    const bool is_short_burst = !IsUrgent(*request) && contention_.burst_cost() <= kSmallKeysMax;
    queue.waiting.Push(*request, GetRequestWeight(*request), cost, request, is_short_burst);
    return true;
  }
  queue.Charge(cost);
  return false;
}

kw_request* Intake::Next() {
  for (Queue* queue : {&direct_, &small_, &large_}) {
    if (queue->keys_left == 0 || queue->waiting.empty()) continue;
    kw_request* const request = queue->waiting.Pop();
    queue->Charge(EstimateWriteCost(*request));
    last_ = queue;
    return request;
  }
  return nullptr;
}

bool Intake::is_due() const {
  const auto is_ready = [this](const Queue& queue) { return !queue.waiting.empty() && GetFreeKeys(queue) != 0; };
  return is_ready(direct_) || is_ready(small_) || is_ready(large_);
}

bool Intake::MayUseReserve(const kw_request& request) const {
  return IsUrgent(request) || (size() != 0 && !contention_.IsHeavy(request.caller));
}

}  // namespace keyway::core
