// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/admission/admission.h"

#include <algorithm>
#include <span>

#include "kernel/base/limits.h"
#include "kernel/mvcc/txn_run.h"
#include "kernel/mvcc/txn_visits.h"
#include "kernel/service/admission/touches.h"
#include "kernel/state/history.h"

namespace keyway::core {

Outcome Admission::CheckSize(size_t bytes) const {
  const Self& self = *parts_.self;
  if (bytes > self.config.request_bytes_max) return Failure(KW_DETAIL_REQUEST_TOO_LARGE);
  if (bytes <= kRequestBytesBase) return {};
  for (const auto& [id, member] : parts_.state->members.members()) {
    const size_t capacity_bytes = id == self.identity.member_id
                                      ? self.config.request_capacity_bytes
                                      : parts_.peers->VersionsOf(id).report.request_capacity_bytes;
    // A member that has been unreachable since this one started must not block writes.
    if (capacity_bytes == 0 || bytes <= capacity_bytes) continue;
    Log(self.logger, KW_LOG_WARN, "request_exceeds_plugin_limit",
        {{"member", HexId(id)},
         {"request_bytes", bytes},
         {"limit_bytes", capacity_bytes},
         {"hint", "upgrade or replace the storage or transport plugin of that member"}});
    return Failure(KW_DETAIL_REQUEST_TOO_LARGE);
  }
  return {};
}

Outcome Admission::CheckRestoreSize(uint64_t action, size_t body_bytes) const {
  const bool has_data = action == KW_RESTORE_PREVIEW || action == KW_RESTORE_WRITE || action == KW_RESTORE_FINISH;
  const size_t free_bytes = has_data ? restore::kRequestSlackBytes : size_t{KW_RULE_VALUE_BYTES_MAX};
  return CheckSize(body_bytes - std::min(body_bytes, free_bytes));
}

Outcome Admission::CheckTxn(const kw_txn& txn) const {
  return mvcc::Mvcc::CheckTxn(txn, parts_.self->config.txn_ops_max);
}

bool Admission::MayVisitTooMuch(const kw_txn& txn) const {
  const size_t ranges = mvcc::TxnVisits(txn).range_count();
  return ranges > 1 && ranges * parts_.state->mvcc->item_count() >= kTxnKeysMax;
}

// Values may grow before the transaction is applied, so each counts as a request of up to kRequestBytesBase, unless
// they are larger already. All together are at most as large as the store. If limits.txn_ops_max is high, each value counts
// less, so that the configured number of small values always passes.
bool Admission::MayCompareTooMuch(const kw_txn& txn, const kw_request* maybe_request) const {
  std::vector<mvcc::KeyRange> compares;
  mvcc::FindComparedValues(txn, &compares);
  if (compares.size() < 2) return false;
  if (maybe_request != nullptr && !Permission(*parts_.state, *maybe_request).ok()) return false;
  const uint64_t store_bytes = parts_.checkpointer->live_bytes() + parts_.checkpointer->unstored_bytes();
  if (compares.size() * store_bytes <= kComparedBytesMax) return false;
  const CoreConfig& config = parts_.self->config;
  const auto value_bytes =
      std::min<size_t>({config.request_bytes_max, kRequestBytesBase, kComparedBytesMax / (2 * config.txn_ops_max)});
  uint64_t bytes = 0;
  for (const mvcc::KeyRange& range : compares) {
    const size_t keys = parts_.state->mvcc->CountKeys(ToView(range.key), ToView(range.end),
                                                      kComparedBytesMax / value_bytes + 1, nullptr);
    const int64_t live_bytes = parts_.state->mvcc->Totals(ToView(range.key), ToView(range.end)).record_bytes;
    bytes += std::min(std::max<uint64_t>(keys * value_bytes, static_cast<uint64_t>(live_bytes)), store_bytes);
    if (bytes > kComparedBytesMax) return true;
  }
  return false;
}

// Only applying a transaction decides its compares, and its deletes may overlap. Those cases are left to mvcc::TxnRun.
std::string Admission::ExplainOversizedResponse(const kw_txn& txn) const {
  if (txn.cmp_count != 0) return {};
  const uint64_t bytes_max = parts_.self->ScaleToFreeMemory(parts_.self->config.steps.write_reply_bytes_max);
  for (const kw_op& op : std::span(txn.then_ops, txn.then_count)) {
    if (op.kind != KW_OP_DELETE) continue;
    const uint64_t bytes = mvcc::MeasureDeletedValues(*parts_.state->mvcc, op);
    if (bytes <= bytes_max) continue;
    return "nothing was deleted: the previous values need " + std::to_string((bytes >> 20) + 1) +
           " MiB of memory, and a response may have " + std::to_string(bytes_max >> 20) +
           " MiB. Delete without prev_kv or in smaller ranges, or give the member more memory.";
  }
  return {};
}

Outcome Admission::CheckGrant(int64_t ttl_s) const {
  if (ttl_s > kLeaseTtlMaxSeconds) return Failure(KW_DETAIL_LEASE_TTL_TOO_LARGE);
  return {};
}

// As etcd's quota, but by the bytes in use: what compaction frees can be used at once, without a
// defragmentation.
bool Admission::IsOverQuota() const {
  // A member that is still receiving the cluster's state may not know the cluster's quota, and must not raise an alarm.
  if (parts_.state->is_partial || parts_.self->awaits_data) return false;
  // A staged snapshot is no part of the data. A standby or read replica must never stop the voters' writes.
  if (parts_.state->is_staging || (parts_.raft != nullptr && !parts_.raft->IsVoter())) return false;
  const uint64_t quota_bytes = parts_.self->config.quota_bytes;
  const Checkpointer& checkpointer = *parts_.checkpointer;
  const uint64_t full_bytes = checkpointer.space_recovery().GetFullBytes(quota_bytes);
  return quota_bytes != 0 && checkpointer.live_bytes() + checkpointer.unstored_bytes() >= full_bytes && !HoldsReplacedKeys();
}

// The command has checked that the result fits. Until its compaction ends, the store also has the keys from before.
bool Admission::HoldsReplacedKeys() const {
  if (parts_.state->closure.progress().has_value()) return true;
  if (parts_.raft == nullptr || parts_.checkpointer->IsCompactionStored()) return false;
  const HistoryRecord history = ReadHistory(*parts_.state, parts_.raft->applied_epoch());
  return !history.empty() && history.back().continues_log() &&
         history.back().start_revision == parts_.state->mvcc->compact_revision();
}

bool Admission::IsLagging() const {
  const raft::Raft& raft = *parts_.raft;
  return raft.commit_index() > raft.applied_index() + kApplyLagMax ||
         raft.held_bytes() > parts_.self->config.memory.held_entries_bytes_max;
}

}  // namespace keyway::core
