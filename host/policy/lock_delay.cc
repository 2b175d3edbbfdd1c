// SPDX-License-Identifier: Apache-2.0
#include "host/policy/lock_delay.h"

#include <algorithm>
#include <optional>
#include <set>
#include <span>
#include <utility>
#include <vector>

namespace keyway::core {
namespace {

// Adds the lease of each new claim in the transaction. The lock recipes of all clients put a key with a lease if its
// create_revision is 0. Kubernetes compares the mod_revision, and service registries put without a condition.
void ListClaims(const KernelView& kernel, const kw_txn& txn, std::vector<int64_t>* leases) {
  std::set<std::string_view> new_keys;
  for (const kw_cmp& compare : std::span(txn.cmps, txn.cmp_count)) {
    if (compare.target == KW_CMP_CREATE && compare.number == 0) new_keys.insert(ToView(compare.key));
  }
  for (const auto ops : {std::span(txn.then_ops, txn.then_count), std::span(txn.else_ops, txn.else_count)}) {
    for (const kw_op& op : ops) {
      if (op.kind == KW_OP_TXN) ListClaims(kernel, *op.txn, leases);
      if (op.kind == KW_OP_PUT && op.lease != 0 && new_keys.contains(ToView(op.key)) &&
          kernel.keys().Totals(ToView(op.key), "").keys == 0)
        leases->push_back(op.lease);
    }
  }
}

}  // namespace

bool LockDelay::FollowRule() {
  if (kernel_.is_partial()) return !rule_value_.empty();
  const std::optional<kw_rule> rule = kernel_.rules().Find(MakeRestoreRule(restore::kLockDelayRule));
  const std::string_view value = rule.has_value() ? ToView(rule->value) : "";
  if (value != rule_value_) {
    rule_value_ = value;
    since_ms_ = kernel_.now_ms();
  }
  return rule.has_value();
}

void LockDelay::CheckWrite(Answer* answer) {
  if (answer->request().kind != KW_REQ_TXN || kernel_.rules().OfKind(KW_RULE_RESTORE).empty() ||
      !FollowRule())
    return;
  std::vector<int64_t> leases;
  ListClaims(kernel_, answer->As<kw_txn_request>().txn, &leases);
  uint64_t until_ms = 0;
  for (const int64_t lease : leases) {
    const auto ttl_ms = static_cast<uint64_t>(kernel_.leases().GrantedTtl(lease)) * 1000;
    until_ms = std::max(until_ms, since_ms_ + std::min(ttl_ms, kDelayMsMax));
    // The grant may be committed, but not applied here yet.
    const raft::Raft& raft = kernel_.raft();
    if (ttl_ms == 0 && raft.applied_index() < raft.last_index())
      until_ms = std::max(until_ms, kernel_.now_ms() + 1);
  }
  if (until_ms <= kernel_.now_ms()) return;
  Log(kernel_.logger(), KW_LOG_INFO, "lock_claim_delayed", {{"delay_ms", until_ms - kernel_.now_ms()}});
  answer->StopWaiting();
  held_.emplace(until_ms, std::move(*answer));
}

void LockDelay::Tick() {
  const bool has_rule = FollowRule();
  const uint64_t now_ms = kernel_.now_ms();
  const bool is_impaired = kernel_.published().impairment != KW_IMPAIRED_NONE;
  for (auto at = held_.begin(); at != held_.end();) {
    Answer& answer = at->second;
    if (answer && answer.IsLeft()) answer.Fail(kLeft);
    if (answer && (at->first <= now_ms || !has_rule || is_impaired)) {
      answer.WaitAgain();
      kernel_.RetryAfterSnapshot(std::exchange(answer, Answer()));
    }
    at = answer ? std::next(at) : held_.erase(at);
  }
  constexpr uint64_t kProposeAgainMs = 10'000;
  if (!has_rule || !kernel_.is_leader() || now_ms < std::max(since_ms_ + kDelayMsMax, next_proposal_ms_))
    return;
  next_proposal_ms_ = now_ms + kProposeAgainMs;
  kernel_.ProposeRestoreRuleEnd(restore::kLockDelayRule);
}

}  // namespace keyway::core
