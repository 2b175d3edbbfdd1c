// SPDX-License-Identifier: Apache-2.0
//
// Runs one transaction, in slices that the caller bounds. Three passes over the ops of the branches that
// are taken: all decisions, nested ones included, on the state before it; then all checks, on the same
// state; then the changes and reads, each seeing the ones before it.
// Source: etcd 3.7 server/etcdserver/txn/txn.go.
//
// Both objects can be kept in place (std::optional::emplace): a small transaction whose records are in
// memory allocates nothing but what it writes and answers. `mvcc`, what `txn` points to and the reply
// outlive them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/mvcc/late_ranges.h"
#include "kernel/mvcc/mvcc.h"
#include "kernel/mvcc/range_scan.h"
#include "kernel/mvcc/run_records.h"
#include "kernel/mvcc/txn_plan.h"

namespace keyway::mvcc {

// Returns the memory that a reply needs now for the previous values of `op`, if it deletes several keys, and otherwise 0.
uint64_t MeasureDeletedValues(const Mvcc& mvcc, const kw_op& op);

// A transaction that may write, at the next revision. From its construction to kDone no other one may
// begin, and no compaction be applied. All else goes on: what it has changed is above Mvcc::revision(),
// where RangeReader, ReadTxnRun and watches read; CompactStep() may run, and TakeChanges() may take what
// there is so far. The state after it is the same whatever the slices and whatever was in memory.
//
// One that is given up before kDone leaves a store that can be read but not written: drop it.
class TxnRun {
 public:
  // Ranges and previous pairs are read only with a reply, which gets succeeded, results and revision.
  // A reply that would exceed `reply_bytes_max` by more than one record is abandoned, which does not affect the changes.
  TxnRun(Mvcc* mvcc, const kw_txn& txn, Reply* maybe_reply, uint64_t reply_bytes_max = UINT64_MAX);
  // Of ranges only, and without a claim on the store: for ReadTxnRun.
  class ReadOnly {
    friend class ReadTxnRun;
    ReadOnly() = default;
  };
  TxnRun(ReadOnly, Mvcc* mvcc, const kw_txn& txn, Reply* reply);
  TxnRun(const TxnRun&) = delete;
  TxnRun& operator=(const TxnRun&) = delete;

  // Visits about `keys_max` keys. kDone: outcome() says how it ended; a failed one has changed nothing.
  Progress Step(size_t keys_max);
  // Like Step(), but it stops before the first change. After kDone, the caller can examine the operations that will run,
  // and refuse all of them. It must then go on with Step() in either case.
  Progress Decide(size_t keys_max);
  std::span<const TxnPlan::Op> decided_ops() const { return {plan_.ops().data(), end_}; }
  void Refuse(Outcome outcome) {
    outcome_ = outcome;
    end_ = 0;
  }
  // Of `keys_max`, what the last step left.
  size_t keys_left() const { return keys_left_; }
  // After kBlocked: what to read from the engine.
  const std::vector<Revision>& missing() const { return missing_; }
  // As RangeReader's. Each must have a value: a member that has lost one cannot
  // know what the others do, and must not go on.
  void Resume(std::vector<SharedBytes> records);
  Outcome outcome() const { return outcome_; }
  // If this is true, the reply is incomplete and must not be sent.
  bool is_reply_abandoned() const { return is_reply_abandoned_; }
  // After kDone: what is still to be read for the reply, if that is not all.
  std::vector<LateRange> TakeLate() { return std::move(late_); }

 private:
  friend class ReadTxnRun;
  enum class Phase { kDecide, kRun, kEnded };
  static constexpr size_t kLookAhead = 256;

  TxnRun(Mvcc* mvcc, bool writes, const kw_txn& txn, Reply* maybe_reply);
  // False if a record is lost.
  bool TryResume(std::vector<SharedBytes> records);
  // Of one that only reads: as RangeScan::Discard().
  bool Discard(size_t keys_max) { return !scan_.has_value() || scan_->Discard(keys_max); }
  // Of the revisions that it reads at, the first.
  int64_t lowest_revision() const { return lowest_revision_; }

  bool has_reply() const { return maybe_reply_ != nullptr && !is_reply_abandoned_; }
  // Returns whether the reply has room for `bytes` more, and abandons it otherwise.
  bool KeepReply(uint64_t bytes);
  void Check();
  Outcome CheckOp(const kw_op& op);
  Outcome CheckRangeRevision(int64_t revision);
  Progress RunOp(const TxnPlan::Op& op);
  Progress Range(const kw_range& range, kw_op_result* result);
  bool IsLate(const kw_range& range) const;
  void Charge(size_t bytes);
  Progress Put(const kw_op& op, kw_op_result* maybe_result);
  Progress Delete(const kw_op& op, kw_op_result* maybe_result);
  bool DeleteKey(std::string_view key, Item* item, bool gives_prev);
  Progress GiveDeleted(kw_op_result* maybe_result);
  void WantAhead();
  Progress Block();
  void End();

  Mvcc* const mvcc_;
  const bool writes_;
  const int64_t revision_;  // Of the state before it.
  Reply* const maybe_reply_;
  uint64_t reply_bytes_max_ = UINT64_MAX;
  bool is_reply_abandoned_ = false;
  RunRecords records_;
  TxnPlan plan_;
  Phase phase_ = Phase::kDecide;
  Outcome outcome_;
  int64_t lowest_revision_;
  size_t keys_left_ = 0;       // Of this step.
  size_t next_ = 0, end_ = 0;  // Ops of the plan: the one that runs, and where to stop.
  std::vector<Revision> missing_;
  std::vector<LateRange> late_;

  // Of the op that runs:
  std::optional<RangeScan> scan_;
  bool deleting_ = false;
  int64_t deleted_count_ = 0;
  std::string cursor_;                // The next key to delete.
  std::vector<kw_slice> deleted_;     // For the reply,
  kw_slice* deleted_copy_ = nullptr;  // which gets them here when all are deleted,
  size_t copied_ = 0;                 // so far so many.
};

// A transaction of ranges, at the revision that is current at its first step. It ends although others write
// and although it reads more than the cache holds; if its revision is compacted meanwhile, it starts anew.
class ReadTxnRun {
 public:
  ReadTxnRun(Mvcc* mvcc, const kw_txn& txn, Reply* reply);
  // As RangeReader's.
  Progress Step(size_t keys_max);
  size_t keys_left() const { return run_.has_value() ? run_->keys_left() : SIZE_MAX; }
  const std::vector<Revision>& missing() const;
  void Resume(std::vector<SharedBytes> records);
  Outcome outcome() const { return outcome_; }

 private:
  bool IsStale() const;

  Mvcc* const mvcc_;
  const kw_txn txn_;
  Reply* const reply_;
  std::optional<TxnRun> run_;
  bool lost_ = false;
  Outcome outcome_;
};

}  // namespace keyway::mvcc
