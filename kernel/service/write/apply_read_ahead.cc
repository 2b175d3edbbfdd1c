// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/write/apply_read_ahead.h"

#include <algorithm>
#include <span>
#include <utility>

#include "kernel/base/bytes.h"
#include "kernel/base/reply.h"

namespace keyway::core {
namespace {

constexpr size_t kReadAheadWorkMax =
    1024;  // Entries, proposals and operations. This takes about half a millisecond.

class UpcomingReadFinder {
 public:
  UpcomingReadFinder(const mvcc::Mvcc& mvcc, uint64_t own_id) : mvcc_(mvcc), own_id_(own_id) {}

  // Returns whether there is work left for another entry.
  bool ExamineEntry(ProposalReader reader) {
    Arena arena;
    Proposal proposal;
    while (Spend(1) && reader.Next(&arena, &proposal)) {
      ++found_.proposals;
      if (proposal.kind == ProposalKind::kTxn) ExamineTxn(proposal.txn, proposal.source.origin == own_id_);
    }
    return work_left_ != 0;
  }
  UpcomingReads Finish() { return std::move(found_); }

 private:
  bool Spend(size_t work) {
    work_left_ -= std::min(work_left_, work);
    return work_left_ != 0;
  }

  void ExamineTxn(const kw_txn& txn, bool has_response) {
    if (!Spend(txn.cmp_count + txn.then_count + txn.else_count)) return;
    for (const kw_cmp& cmp : std::span(txn.cmps, txn.cmp_count)) {
      if (cmp.target == KW_CMP_VALUE && cmp.end.len == 0) Want(cmp.key);
    }
    for (const kw_op& op : std::span(txn.then_ops, txn.then_count)) ExamineOp(op, has_response);
    for (const kw_op& op : std::span(txn.else_ops, txn.else_count)) ExamineOp(op, has_response);
  }

  void ExamineOp(const kw_op& op, bool has_response) {
    if (op.kind == KW_OP_PUT) {
      if ((op.flags & (KW_PUT_IGNORE_VALUE | (has_response ? KW_PUT_PREV_KV : 0))) != 0) Want(op.key);
    } else if (op.kind == KW_OP_DELETE) {
      if (has_response && op.end.len == 0 && (op.flags & KW_DELETE_PREV_KV) != 0) Want(op.key);
    } else if (op.kind == KW_OP_RANGE) {
      const bool has_values = (op.range->flags & (KW_RANGE_KEYS_ONLY | KW_RANGE_COUNT_ONLY)) == 0;
      if (has_response && has_values && op.range->end.len == 0 && op.range->revision == 0)
        Want(op.range->key);
    }
  }

  void Want(kw_slice key) {
    if (!Spend(key.len / mvcc::kBytesPerKey)) return;
    const mvcc::Revision newest = mvcc_.PreviousVersion(ToView(key), {.main = mvcc_.revision() + 1});
    if (newest.main == 0 || mvcc_.FindRecord(ToView(key), newest).has_value()) return;
    // A compare-and-swap names its key several times in a row.
    if (found_.revisions.empty() || found_.revisions.back() != newest) found_.revisions.push_back(newest);
  }

  const mvcc::Mvcc& mvcc_;
  const uint64_t own_id_;
  size_t work_left_ = kReadAheadWorkMax;
  UpcomingReads found_;
};

}  // namespace

UpcomingReads FindUpcomingReads(const mvcc::Mvcc& mvcc, const raft::Raft& raft, ProposalReader rest) {
  UpcomingReadFinder finder(mvcc, raft.id());
  bool goes_on = finder.ExamineEntry(std::move(rest));
  for (uint64_t index = raft.applied_index() + 2; goes_on && index <= raft.commit_index(); ++index) {
    goes_on = finder.ExamineEntry(ProposalReader(raft.EntryAt(index).data.view()));
  }
  return finder.Finish();
}

}  // namespace keyway::core
