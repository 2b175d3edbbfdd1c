// SPDX-License-Identifier: Apache-2.0
//
// KeysRun: a command that changes keys, in slices that the caller bounds: a transaction, or the end of a lease.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/mvcc/revoke_run.h"
#include "kernel/mvcc/txn_run.h"
#include "kernel/state/proposal.h"
#include "kernel/state/quota_check.h"
#include "kernel/state/state.h"

namespace keyway::core {

class KeysRun {
 public:
  using Progress = mvcc::Progress;

  // `command` is a kTxn, kLeaseRevoke or kLeaseExpire. Its operations, the reply and `state` outlive this, and no other change of
  // the state happens meanwhile. What watches want of previous versions they read themselves: nobody else waits for it.
  KeysRun(State* state, const Proposal& command, Reply* maybe_reply, uint64_t reply_bytes_max = UINT64_MAX)
      : state_(state), lease_(command.lease) {
    state->is_changing = true;
    if (command.kind == ProposalKind::kTxn) {
      txn_.emplace(state->mvcc.get(), command.txn, maybe_reply, reply_bytes_max);
      awaits_quotas_ = !state->quotas.by_prefix().empty() && state->members.HasPassed(ReplayGate::kPrefixQuotas);
    } else {
      lease_value_ = state->LeaseValue(lease_);
      revoke_.emplace(state->mvcc.get(), lease_);
    }
  }
  ~KeysRun() { state_->is_changing = false; }
  KeysRun(const KeysRun&) = delete;
  KeysRun& operator=(const KeysRun&) = delete;

  // See mvcc::TxnRun. The end of a lease never needs a record.
  Progress Step(size_t keys_max) {
    if (txn_.has_value()) return StepTxn(keys_max);
    const Progress progress = revoke_->Step(keys_max);
    if (progress == Progress::kDone && revoke_->found()) state_->SaveLease(lease_, lease_value_, false);
    return progress;
  }
  // Of `keys_max`, what the last step left.
  size_t keys_left() const { return txn_.has_value() ? txn_->keys_left() : revoke_->keys_left(); }
  const std::vector<mvcc::Revision>& missing() const { return txn_->missing(); }
  void Resume(std::vector<SharedBytes> records) { txn_->Resume(std::move(records)); }
  // See mvcc::TxnRun.
  std::vector<mvcc::LateRange> TakeLate() {
    return txn_.has_value() ? txn_->TakeLate() : std::vector<mvcc::LateRange>();
  }
  bool is_reply_abandoned() const { return txn_.has_value() && txn_->is_reply_abandoned(); }
  Outcome outcome() const {
    if (txn_.has_value()) return txn_->outcome();
    return revoke_->found() ? Outcome{} : Failure(KW_DETAIL_LEASE_NOT_FOUND);
  }
  // Returns the message for a failed outcome, or an empty text if its detail says everything.
  std::string_view error_text() const {
    return quota_check_.has_value() && quota_check_->refusal().has_value() ? *quota_check_->refusal()
                                                                           : std::string_view();
  }

 private:
  // Takes its cost off `*keys_left`.
  Progress CheckQuotas(size_t* keys_left) {
    if (!quota_check_.has_value()) {
      if (const Progress progress = txn_->Decide(*keys_left); progress != Progress::kDone) return progress;
      *keys_left = txn_->keys_left();
      quota_check_.emplace(*state_->mvcc, &state_->quotas, txn_->decided_ops());
    }
    if (!quota_check_->Step(keys_left)) return Progress::kMore;
    if (quota_check_->refusal().has_value()) txn_->Refuse(Failure(KW_DETAIL_QUOTA_EXCEEDED));
    awaits_quotas_ = false;
    return Progress::kDone;
  }

  // The puts are counted at once, because the response leaves before the changes are collected.
  Progress StepTxn(size_t keys_max) {
    if (awaits_quotas_) {
      if (const Progress progress = CheckQuotas(&keys_max); progress != Progress::kDone) return progress;
    }
    const Progress progress = txn_->Step(keys_max);
    const mvcc::PutTotals puts = state_->mvcc->TakePuts();
    state_->puts += puts.count;
    state_->put_bytes += puts.bytes;
    return progress;
  }

  State* const state_;
  const int64_t lease_;
  std::string lease_value_;  // As it was written down.
  std::optional<mvcc::TxnRun> txn_;
  std::optional<mvcc::RevokeRun> revoke_;
  bool awaits_quotas_ = false;
  std::optional<QuotaCheck> quota_check_;
};

}  // namespace keyway::core
