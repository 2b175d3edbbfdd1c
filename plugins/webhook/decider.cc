// SPDX-License-Identifier: Apache-2.0
#include "decider.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

namespace keyway::webhook {
namespace {

// A call holds its keys several times over, as bytes and as JSON.
constexpr size_t kCallBytesMax = size_t{16} << 20;
// Replicas that differ in their version change it with every other answer, and each change causes new questions. After a
// burst of changes, each further one therefore waits for this interval.
constexpr uint64_t kVersionChangeIntervalNs = 5'000'000'000;
constexpr uint64_t kVersionChangeBurst = 4;

}  // namespace

Decider::CallPtr Decider::CallerLine::TakeNext() {
  if (!waiting[1 - turn].empty()) turn = 1 - turn;
  if (waiting[turn].empty()) return nullptr;
  CallPtr call = std::move(waiting[turn].front());
  waiting[turn].pop_front();
  return call;
}

Decider::Decider(const kw_host* host, const DecisionOptions& options, Submit submit,
                 ReportFailure report_failure)
    : host_(host),
      clock_(HostService<kw_clock>(host, KW_CLOCK)),
      options_(options),
      submit_(std::move(submit)),
      report_failure_(std::move(report_failure)),
      cache_hits_(
          Counter(host, "keyway_webhook_cache_hits_total",
                  "Admission decisions and verified tokens that a webhook plugin took from its cache.")),
      cache_(options.cache_bytes) {}

std::optional<Decision> Decider::FindCached(const Question& question, uint64_t now_ns, bool* needs_refresh) {
  const std::lock_guard lock(mutex_);
  ApplyVersionChange(now_ns);
  std::optional<Decision> cached = cache_.Find(question, now_ns, needs_refresh);
  if (cached.has_value()) cache_hits_.Add();
  return cached;
}

uint64_t Decider::GetPolicyVersion() {
  const std::lock_guard lock(mutex_);
  ApplyVersionChange(clock_->mono_ns(host_));
  return version_count_;
}

void Decider::ApplyVersionChange(uint64_t now_ns) {
  if (!has_version_changed_) return;
  const uint64_t refilled_ns = std::max(burst_refilled_ns_, now_ns) + kVersionChangeIntervalNs;
  if (refilled_ns > now_ns + kVersionChangeBurst * kVersionChangeIntervalNs) return;
  burst_refilled_ns_ = refilled_ns;
  has_version_changed_ = false;
  cache_.Clear();
  ++version_count_;
}

bool Decider::StartCall(const CallPtr& call) {
  constexpr size_t kSmallBytesMax = 16384;  // The limits on the number of calls bound these well enough.
  std::unique_lock lock(mutex_);
  if (call->bytes > kSmallBytesMax && call_bytes_ != 0 && call_bytes_ + call->bytes > kCallBytesMax)
    return false;
  CallerLine& line = lines_[call->question().caller];
  const bool must_wait = line.sent_count >= std::max<size_t>(options_.connections / 2, 1);
  if (must_wait && waiting_count_ >= options_.queue_size) return false;
  call_bytes_ += call->bytes;
  if (must_wait) {
    line.waiting[call->question().operation == "watch" ? 1 : 0].push_back(call);
    ++waiting_count_;
    return true;
  }
  ++line.sent_count;
  lock.unlock();
  SendCall(call);
  return true;
}

void Decider::SendCall(const CallPtr& call) {
  submit_(std::move(call->input), [this, call](const ServiceReply& reply) { OnReply(call, reply); });
}

void Decider::OnReply(const CallPtr& call, const ServiceReply& reply) {
  const uint64_t now_ns = clock_->mono_ns(host_);
  const AdmissionResult result = call->ParseResult(reply.result);
  if (reply.code != KW_OK) {
    LogFailure(reply.error, now_ns);
  } else if (!result.error.empty()) {
    LogFailure("the webhook service's result is invalid: " + result.error, now_ns);
  } else {
    // The service may have decided at any time since the question, so the decision ages from then.
    call->decision = {result.is_allowed, result.reason,
                      call->asked_ns + std::min(options_.cache_ttl_ns, result.cache_ns_max),
                      result.maybe_owner};
  }
  std::vector<CallPtr> ended = {call};
  CallPtr next;
  std::unique_lock lock(mutex_);
  if (call->decision.has_value()) {
    if (!result.policy_version.empty() && result.policy_version != service_version_) {
      service_version_ = result.policy_version;
      has_version_changed_ = true;
      ApplyVersionChange(now_ns);
    }
    cache_.Add(call->question(), *call->decision, result.grants, now_ns);
  }
  const auto line = lines_.find(call->question().caller);
  // A client that is full or has stopped would refuse each waiting call too, in a recursion.
  const bool can_send = reply.code != KW_RESOURCE_EXHAUSTED && reply.code != KW_CANCELLED;
  while (next == nullptr) {
    const CallPtr first = line->second.TakeNext();
    if (first == nullptr) break;
    --waiting_count_;
    bool needs_refresh = false;
    first->decision = cache_.Find(first->question(), now_ns, &needs_refresh);
    if (first->decision.has_value() || !can_send || first->deadline_ns <= now_ns) {
      ended.push_back(first);
    } else {
      next = first;
    }
  }
  if (next == nullptr && --line->second.sent_count == 0) lines_.erase(line);
  for (const CallPtr& each : ended) call_bytes_ -= each->bytes;
  lock.unlock();
  if (next != nullptr) SendCall(next);
  for (const CallPtr& each : ended) {
    if (!each->decision.has_value())
      LogFailure("the webhook service answers too slowly for this load", now_ns);
    each->Complete(now_ns);
  }
}

void Decider::LogFailure(const std::string& reason, uint64_t now_ns) {
  constexpr uint64_t kLogIntervalNs = 10'000'000'000;
  uint64_t due_ns = next_log_ns_.load();
  if (now_ns < due_ns || !next_log_ns_.compare_exchange_strong(due_ns, now_ns + kLogIntervalNs)) return;
  report_failure_(reason);
}

}  // namespace keyway::webhook
