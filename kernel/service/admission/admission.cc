// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/admission/admission.h"

#include "kernel/base/limits.h"
#include "kernel/mvcc/txn_visits.h"
#include "kernel/service/admission/touches.h"

namespace keyway::core {

Outcome Admission::CheckTxn(const kw_txn& txn) const {
  return mvcc::Mvcc::CheckTxn(txn, parts_.self->config.txn_ops_max);
}

bool Admission::MayVisitTooMuch(const kw_txn& txn) const {
  const size_t ranges = mvcc::TxnVisits(txn).range_count();
  return ranges > 1 && ranges * parts_.state->mvcc->item_count() >= kTxnKeysMax;
}

// The index does not know the size of a value: each may be as large as a request, and all as large as the store.
bool Admission::MayCompareTooMuch(const kw_txn& txn, const kw_request* maybe_request) const {
  std::vector<mvcc::KeyRange> compares;
  mvcc::FindComparedValues(txn, &compares);
  if (compares.size() < 2) return false;
  if (maybe_request != nullptr && !Permission(*parts_.state, *maybe_request).ok()) return false;
  const uint64_t store_bytes = parts_.checkpointer->live_bytes() + parts_.checkpointer->unstored_bytes();
  if (compares.size() * store_bytes <= kComparedBytesMax) return false;
  const size_t value_bytes = parts_.self->config.request_bytes_max;
  uint64_t bytes = 0;
  for (const mvcc::KeyRange& range : compares) {
    std::string next;
    const size_t keys = parts_.state->mvcc->CountKeys(ToView(range.key), ToView(range.end),
                                                      kComparedBytesMax / value_bytes + 1, &next);
    bytes += std::min<uint64_t>(keys * value_bytes, store_bytes);
    if (bytes > kComparedBytesMax) return true;
  }
  return false;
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
  const uint64_t quota_bytes = parts_.self->config.quota_bytes;
  const Checkpointer& checkpointer = *parts_.checkpointer;
  return quota_bytes != 0 && checkpointer.live_bytes() + checkpointer.unstored_bytes() >= quota_bytes;
}

bool Admission::IsLagging() const {
  const raft::Raft& raft = *parts_.raft;
  return raft.commit_index() > raft.applied_index() + kApplyLagMax ||
         raft.held_bytes() > parts_.self->config.held_entries_bytes_max;
}

}  // namespace keyway::core
