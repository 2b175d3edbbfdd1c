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

// The call has copies of the query's keys.
struct AdmissionCall final : DecisionCall {
  AdmissionCall(const kw_policy_query& query, std::string encoded_caller)
      : caller(std::move(encoded_caller)), operation(View(query.operation)) {
    input = FormatAdmissionInput(query);
    asked_ns = query.now_ns;
    deadline_ns = query.deadline_ns;
    bytes = caller.size();
    for (const kw_key_access& access : ListAccesses(query)) {
      accesses.push_back({access.verb, 0, Slice(keys.emplace_back(View(access.key))),
                          Slice(keys.emplace_back(View(access.end)))});
      bytes += sizeof access + access.key.len + access.end.len;
    }
  }

  [[nodiscard]] Question question() const override { return {caller, operation, accesses}; }

  [[nodiscard]] AdmissionResult ParseResult(const nlohmann::json& result) const override {
    return ParseAdmissionResult(result);
  }

  void Complete(uint64_t now_ns) const override {
    if (maybe_completion == nullptr) return;
    kw_error error = NoError();
    const int32_t code = WriteDecision(decision, now_ns, out, &error);
    maybe_completion->done(maybe_completion, code, code == KW_OK ? nullptr : &error);
  }

  const std::string caller, operation;
  std::deque<std::string> keys;
  std::vector<kw_key_access> accesses;
  kw_policy_decision* out = nullptr;
  kw_completion* maybe_completion = nullptr;  // A call that only refreshes the cache has none.
};

}  // namespace

Admission::Admission(const kw_host* host, const DecisionOptions& options, Decider::Submit submit)
    : logger_(host), decider_(host, options, std::move(submit), [this](const std::string& reason) {
        logger_.Warn("webhook_admission_failed", {{"reason", reason}});
      }) {}

int32_t Admission::Authorize(const kw_policy_query& query, kw_policy_decision* decision,
                             kw_completion* completion, kw_error* error) {
  std::string caller = EncodeCaller(query);
  bool needs_refresh = false;
  const std::optional<Decision> cached =
      decider_.FindCached({caller, View(query.operation), ListAccesses(query)}, query.now_ns, &needs_refresh);
  if (cached.has_value()) {
    // A busy caller would otherwise stall each time that its grant expires.
    if (needs_refresh) decider_.StartCall(std::make_shared<AdmissionCall>(query, std::move(caller)));
    return WriteDecision(cached, query.now_ns, decision, error);
  }
  const auto call = std::make_shared<AdmissionCall>(query, std::move(caller));
  call->out = decision;
  call->maybe_completion = completion;
  if (decider_.StartCall(call)) return KW_PENDING;
  decider_.LogFailure(
      "too many requests are waiting for the webhook service; raise queue_size, or return grants",
      query.now_ns);
  return WriteDecision(std::nullopt, query.now_ns, decision, error);
}

}  // namespace keyway::webhook
