// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/request_reporter.h"

#include <algorithm>
#include <string>
#include <utility>

#include "host/telemetry/client_tracker.h"

namespace keyway::core {
namespace {

constexpr uint64_t kSlowLogNs = 1'000'000'000;  // The least time between two log lines.
constexpr uint64_t kRequestLinesPerSecond = 100;

uint16_t GetObservedKind(const kw_request& request) {
  if (request.kind != KW_REQ_TXN) return request.kind;
  const auto& asked = reinterpret_cast<const kw_txn_request&>(request);
  if ((asked.txn_flags & KW_TXN_PLAIN) == 0 || asked.txn.then_count != 1) return request.kind;
  return asked.txn.then_ops[0].kind == KW_OP_PUT ? KW_OBSERVED_PUT : KW_OBSERVED_DELETE;
}

// An entry can commit before this member's log has it. The client then did not wait for the rest of that write.
void SetLogTimes(const RequestTimes& times, kw_observed* out) {
  const uint64_t proposed_ns = times.at_ns[KW_AT_PROPOSE], committed_ns = times.at_ns[KW_AT_COMMIT];
  if (times.log_begin_ns == 0 || committed_ns == 0) return;
  out->log_begin_ns = std::clamp(times.log_begin_ns, proposed_ns, committed_ns);
  const uint64_t end_ns = times.log_end_ns == 0 ? committed_ns : times.log_end_ns;
  out->log_end_ns = std::clamp(end_ns, out->log_begin_ns, committed_ns);
}

}  // namespace

void RequestReporter::OnRequestEnded(const kw_request& request, Outcome outcome, const kw_reply* maybe_reply,
                                     const RequestTimes& times, uint64_t now_ns) {
  const uint64_t limit_ns = options_->slow_request_ms * 1'000'000;
  // An iteration is much shorter than the limit, so its start time saves most requests a clock reading.
  const bool is_fast = now_ns < times.at_ns[KW_AT_SUBMIT] + limit_ns;
  if (maybe_observers_ == nullptr && is_fast && !logs_requests()) return;
  kw_observed ended{};
  ended.size = sizeof ended;
  ended.kind = GetObservedKind(request);
  ended.code = outcome.code;
  ended.detail = outcome.detail;
  ended.caller = request.caller;
  if (maybe_reply != nullptr) ended.revision = maybe_reply->revision;
  std::ranges::copy(times.at_ns, ended.at_ns);
  SetLogTimes(times, &ended);
  ended.at_ns[KW_AT_ANSWER] = clock_->MonoNs();
  if (logs_requests()) LogRequest(ended);
  // An inspection waits for unreachable members by design.
  if (request.kind != KW_REQ_REVISION_TIMES && request.kind != KW_REQ_INSPECT_CLUSTER &&
      request.kind != KW_REQ_CLOSE_CONNECTIONS) {
    KeepIfSlow(request, ended);
    LogIfSlow(ended);
  }
  if (maybe_observers_ == nullptr) return;
  touches_.clear();
  DescribeSubject(request, maybe_reply, &ended, &touches_);
  std::string closed_client;
  if (request.kind == KW_REQ_CLOSE_CONNECTIONS) {
    closed_client = DescribeClosedClient(reinterpret_cast<const kw_close_request&>(request));
    ended.subject = ToSlice(closed_client);
  }
  const auto take = [&](const auth::Touch& touch) -> Outcome {
    const bool writes = touch.right == auth::Right::kWrite;
    if (!writes && touch.right != auth::Right::kRead) return {};
    if (writes) ended.flags |= KW_OBSERVED_WRITES;
    if (touches_.size() == KW_TOUCHES_MAX) {
      ++ended.touches_left_out;
      return {};
    }
    touches_.push_back(
        {writes ? uint32_t{KW_TOUCH_WRITE} : uint32_t{KW_TOUCH_READ}, 0, touch.key, touch.end});
    return {};
  };
  VisitAccessSet(request, take);
  ended.touches = touches_.data();
  ended.touch_count = touches_.size();
  maybe_observers_->Add(ended);
}

void RequestReporter::OnEndedInPlugin(const SlowRequest& request) {
  const uint64_t limit_ns = options_->slow_request_ms * 1'000'000;
  if (limit_ns == 0 || request.at_ns[KW_AT_ANSWER] - request.at_ns[KW_AT_SUBMIT] < limit_ns) return;
  kw_observed ended{};
  ended.kind = request.kind;
  ended.code = request.code;
  ended.caller.kind = request.user.empty() ? KW_CALLER_ANONYMOUS : KW_CALLER_USER;
  ended.caller.name = ToSlice(request.user);
  std::ranges::copy(request.at_ns, ended.at_ns);
  slow_requests_.Add(ended, "", clock_->WallNs());
  LogIfSlow(ended);
}

void RequestReporter::KeepIfSlow(const kw_request& request, const kw_observed& ended) {
  const uint64_t limit_ns = options_->slow_request_ms * 1'000'000;
  if (limit_ns == 0 || ended.at_ns[KW_AT_ANSWER] - ended.at_ns[KW_AT_SUBMIT] < limit_ns) return;
  std::string_view key;
  const auto take_first_key = [&key](const auth::Touch& touch) {
    key = ToView(touch.key);
    return key.empty() ? Outcome{} : Outcome{KW_CANCELLED, KW_DETAIL_NONE};  // A failure ends the walk.
  };
  VisitAccessSet(request, take_first_key);
  slow_requests_.Add(ended, key, clock_->WallNs());
}

void RequestReporter::LogIfSlow(const kw_observed& request) {
  const uint64_t limit_ns = options_->slow_request_ms * 1'000'000;
  const uint64_t end_ns = request.at_ns[KW_AT_ANSWER], took_ns = end_ns - request.at_ns[KW_AT_SUBMIT];
  if (limit_ns == 0 || took_ns < limit_ns) return;
  if (logged_ns_ != 0 && end_ns < logged_ns_ + kSlowLogNs) {
    ++suppressed_;
    return;
  }
  logged_ns_ = end_ns;
  int longest = 0;
  uint64_t longest_ns = 0;
  std::string phases;
  for (int at = 0, next = 1; next < KW_AT_END; ++next) {
    if (request.at_ns[next] == 0) continue;
    const uint64_t phase_ns = request.at_ns[next] - std::min(request.at_ns[next], request.at_ns[at]);
    if (phase_ns >= longest_ns) {
      longest = at;
      longest_ns = phase_ns;
    }
    phases += (phases.empty() ? "" : " ") + std::string(kw_phase_name(at)) + "=" +
              std::to_string(phase_ns / 1'000'000);
    at = next;
  }
  const char* const name = kw_observed_name(request.kind);
  Log(logger_, KW_LOG_WARN, "slow_request",
      {{"kind", name == nullptr ? "unknown" : name},
       {"took_ms", took_ns / 1'000'000},
       {"longest_phase", kw_phase_name(longest)},
       {"phases_ms", phases},
       {"log_ms", (request.log_end_ns - request.log_begin_ns) / 1'000'000},
       {"code", request.code},
       {"suppressed", std::exchange(suppressed_, 0)}});
}

void RequestReporter::LogRequest(const kw_observed& request) {
  const uint64_t end_ns = request.at_ns[KW_AT_ANSWER], second = end_ns / 1'000'000'000;
  if (std::exchange(request_log_.second, second) != second) request_log_.lines = 0;
  if (++request_log_.lines > kRequestLinesPerSecond) {
    ++request_log_.suppressed;
    return;
  }
  const char* const name = kw_observed_name(request.kind);
  const std::string_view user =
      ToView(request.caller.name);  // An external identity's roles follow a zero byte.
  Log(logger_, KW_LOG_DEBUG, "request_finished",
      {{"kind", name == nullptr ? "unknown" : name},
       {"user", user.substr(0, user.find('\0'))},
       {"address", ToView(request.caller.address)},
       {"code", request.code},
       {"revision", request.revision},
       {"took_us", (end_ns - request.at_ns[KW_AT_SUBMIT]) / 1000},
       {"suppressed", std::exchange(request_log_.suppressed, 0)}});
}

void RequestReporter::OnWatchOpened(uint64_t id, const kw_watch& watch, Outcome outcome) {
  if (maybe_observers_ == nullptr) return;
  kw_observed opened{};
  opened.kind = KW_OBSERVED_WATCH_CREATE;
  opened.caller = watch.caller;
  opened.id = static_cast<int64_t>(id);
  opened.revision = watch.start_revision;
  ReportWatch(&opened, outcome, watch.key, watch.end);
}

void RequestReporter::OnWatchEnded(uint64_t id, const kw_caller& caller, kw_slice key, kw_slice end,
                                   Outcome outcome) {
  if (maybe_observers_ == nullptr) return;
  kw_observed ended{};
  ended.kind = KW_OBSERVED_WATCH_CANCEL;
  ended.caller = caller;
  ended.id = static_cast<int64_t>(id);
  ReportWatch(&ended, outcome, key, end);
}

void RequestReporter::ReportWatch(kw_observed* watch, Outcome outcome, kw_slice key, kw_slice end) {
  if (watch->caller.kind == KW_CALLER_INTERNAL) return;
  const kw_touch touch = {KW_TOUCH_READ, 0, key, end};
  watch->size = sizeof *watch;
  watch->code = outcome.code;
  watch->detail = outcome.detail;
  watch->touches = &touch;
  watch->touch_count = 1;
  watch->at_ns[KW_AT_SUBMIT] = watch->at_ns[KW_AT_ANSWER] = clock_->MonoNs();
  maybe_observers_->Add(*watch);
}

void RequestReporter::OnOwnStep(std::string_view part, uint16_t kind, uint64_t id) {
  if (maybe_observers_ == nullptr) return;
  kw_observed step{};
  step.size = sizeof step;
  step.kind = kind;
  step.caller = {
      .kind = KW_CALLER_INTERNAL, .trace_bytes = 0, .name = ToSlice(part), .shown_at = 0, .address = {}};
  step.id = static_cast<int64_t>(id);
  step.at_ns[KW_AT_SUBMIT] = step.at_ns[KW_AT_ANSWER] = clock_->MonoNs();
  maybe_observers_->Add(step);
}

}  // namespace keyway::core
