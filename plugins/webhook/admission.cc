// SPDX-License-Identifier: Apache-2.0
#include "admission.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "admission_json.h"
#include "keyway/error.hpp"
#include "keyway/policy.hpp"

namespace keyway::webhook {
namespace {

// A call holds its keys several times over, as bytes and as JSON.
constexpr size_t kCallBytesMax = size_t{16} << 20;
// Replicas that differ in their version change it with every other answer, and each change causes new questions. After a
// burst of changes, each further one therefore waits for this interval.
constexpr uint64_t kVersionChangeIntervalNs = 5'000'000'000;
constexpr uint64_t kVersionChangeBurst = 4;

// `maybe_decision` is empty if the service gave none.
int32_t WriteDecision(const std::optional<Decision>& maybe_decision, uint64_t now_ns, kw_policy_decision* out,
                      kw_error* error) {
  if (!maybe_decision.has_value()) {
    return Fail(error, KW_UNAVAILABLE, "its service is down, slow or overloaded. See the member's log");
  }
  if (!maybe_decision->is_allowed) return Fail(error, KW_PERMISSION_DENIED, maybe_decision->reason);
  out->lifetime_ns = std::max(maybe_decision->expires_ns, now_ns + 1) - now_ns;
  return KW_OK;
}

}  // namespace

// A question that the cache could not answer, with copies of its keys.
struct Admission::Call {
  Call(const kw_policy_query& query, std::string encoded_caller)
      : caller(std::move(encoded_caller)),
        operation(View(query.operation)),
        input(FormatAdmissionInput(query)),
        asked_ns(query.now_ns),
        deadline_ns(query.deadline_ns),
        bytes(caller.size()) {
    for (const kw_key_access& access : ListAccesses(query)) {
      accesses.push_back({access.verb, 0, Slice(keys.emplace_back(View(access.key))),
                          Slice(keys.emplace_back(View(access.end)))});
      bytes += sizeof access + access.key.len + access.end.len;
    }
  }

  [[nodiscard]] Question question() const { return {caller, operation, accesses}; }

  void Complete(uint64_t now_ns) const {
    if (maybe_completion == nullptr) return;
    kw_error error = NoError();
    const int32_t code = WriteDecision(decision, now_ns, out, &error);
    maybe_completion->done(maybe_completion, code, code == KW_OK ? nullptr : &error);
  }

  const std::string caller, operation;
  nlohmann::json input;
  const uint64_t asked_ns, deadline_ns;
  size_t bytes;
  std::deque<std::string> keys;
  std::vector<kw_key_access> accesses;
  kw_policy_decision* out = nullptr;
  kw_completion* maybe_completion = nullptr;  // A call that only refreshes the cache has none.
  std::optional<Decision> decision;
};

Admission::CallPtr Admission::CallerLine::TakeNext() {
  if (!waiting[1 - turn].empty()) turn = 1 - turn;
  if (waiting[turn].empty()) return nullptr;
  CallPtr call = std::move(waiting[turn].front());
  waiting[turn].pop_front();
  return call;
}

Admission::Admission(const kw_host* host, const AdmissionOptions& options, Submit submit)
    : host_(host),
      clock_(HostService<kw_clock>(host, KW_CLOCK)),
      options_(options),
      submit_(std::move(submit)),
      logger_(host),
      cache_hits_(Counter(host, "keyway_webhook_cache_hits_total",
                          "Admission decisions that a webhook plugin took from its cache.")),
      cache_(options.cache_bytes) {}

int32_t Admission::Authorize(const kw_policy_query& query, kw_policy_decision* decision,
                             kw_completion* completion, kw_error* error) {
  std::string caller = EncodeCaller(query);
  bool needs_refresh = false;
  std::unique_lock lock(mutex_);
  ApplyVersionChange(query.now_ns);
  const std::optional<Decision> cached =
      cache_.Find({caller, View(query.operation), ListAccesses(query)}, query.now_ns, &needs_refresh);
  lock.unlock();
  if (cached.has_value()) {
    cache_hits_.Add();
    // A busy caller would otherwise stall each time that its grant expires.
    if (needs_refresh) StartCall(std::make_shared<Call>(query, std::move(caller)));
    return WriteDecision(cached, query.now_ns, decision, error);
  }
  const auto call = std::make_shared<Call>(query, std::move(caller));
  call->out = decision;
  call->maybe_completion = completion;
  if (StartCall(call)) return KW_PENDING;
  LogFailure("too many requests are waiting for the webhook service; raise queue_size, or return grants",
             query.now_ns);
  return WriteDecision(std::nullopt, query.now_ns, decision, error);
}

uint64_t Admission::GetPolicyVersion() {
  const std::lock_guard lock(mutex_);
  ApplyVersionChange(clock_->mono_ns(host_));
  return version_count_;
}

void Admission::ApplyVersionChange(uint64_t now_ns) {
  if (!has_version_changed_) return;
  const uint64_t refilled_ns = std::max(burst_refilled_ns_, now_ns) + kVersionChangeIntervalNs;
  if (refilled_ns > now_ns + kVersionChangeBurst * kVersionChangeIntervalNs) return;
  burst_refilled_ns_ = refilled_ns;
  has_version_changed_ = false;
  cache_.Clear();
  ++version_count_;
}

bool Admission::StartCall(const CallPtr& call) {
  constexpr size_t kSmallBytesMax = 16384;  // The limits on the number of calls bound these well enough.
  std::unique_lock lock(mutex_);
  if (call->bytes > kSmallBytesMax && call_bytes_ != 0 && call_bytes_ + call->bytes > kCallBytesMax)
    return false;
  CallerLine& line = lines_[call->caller];
  const bool must_wait = line.sent_count >= std::max<size_t>(options_.connections / 2, 1);
  if (must_wait && waiting_count_ >= options_.queue_size) return false;
  call_bytes_ += call->bytes;
  if (must_wait) {
    line.waiting[call->operation == "watch" ? 1 : 0].push_back(call);
    ++waiting_count_;
    return true;
  }
  ++line.sent_count;
  lock.unlock();
  SendCall(call);
  return true;
}

void Admission::SendCall(const CallPtr& call) {
  submit_(std::move(call->input), [this, call](const ServiceReply& reply) { OnReply(call, reply); });
}

void Admission::OnReply(const CallPtr& call, const ServiceReply& reply) {
  const uint64_t now_ns = clock_->mono_ns(host_);
  const AdmissionResult result = ParseAdmissionResult(reply.result);
  if (reply.code != KW_OK) {
    LogFailure(reply.error, now_ns);
  } else if (!result.error.empty()) {
    LogFailure("the webhook service's result is invalid: " + result.error, now_ns);
  } else {
    // The service may have decided at any time since the question, so the decision ages from then.
    call->decision = {result.is_allowed, result.reason,
                      call->asked_ns + std::min(options_.cache_ttl_ns, result.cache_ns_max)};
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
  const auto line = lines_.find(call->caller);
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

void Admission::LogFailure(const std::string& reason, uint64_t now_ns) {
  constexpr uint64_t kLogIntervalNs = 10'000'000'000;
  uint64_t due_ns = next_log_ns_.load();
  if (now_ns < due_ns || !next_log_ns_.compare_exchange_strong(due_ns, now_ns + kLogIntervalNs)) return;
  logger_.Warn("webhook_admission_failed", {{"reason", reason}});
}

}  // namespace keyway::webhook
