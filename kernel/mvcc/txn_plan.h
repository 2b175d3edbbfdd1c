// SPDX-License-Identifier: Apache-2.0
//
// Decides which branches of a transaction are taken, nested ones included, on the state before it; and
// lists the ops that run, in order. So what comes after is a loop over a list, which can stop anywhere.
// Source: etcd 3.7 server/etcdserver/txn/txn.go (compareToPath). Internal to kernel/mvcc.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/container/inlined_vector.h"
#include "kernel/base/reply.h"
#include "kernel/mvcc/mvcc.h"
#include "kernel/mvcc/run_records.h"

namespace keyway::mvcc {

class TxnPlan {
 public:
  struct Op {
    const kw_op* op;             // Any kind but KW_OP_TXN.
    kw_op_result* maybe_result;  // Where its result goes; null without a reply.
  };

  // Decides at `revision`. The slices of `txn` and all others outlive this.
  TxnPlan(Mvcc* mvcc, const kw_txn& txn, int64_t revision, RunRecords* records, Reply* maybe_reply);
  TxnPlan(const TxnPlan&) = delete;
  TxnPlan& operator=(const TxnPlan&) = delete;
  // Visits about *keys_left keys, which must not be 0, and takes them off it. kBlocked: the records miss
  // something; to ask for what else they will miss, that step may visit as many again.
  Progress Step(size_t* keys_left);
  // After kDone.
  const absl::InlinedVector<Op, 4>& ops() const { return ops_; }
  const kw_op_result& root() const { return root_; }

 private:
  enum class Verdict { kHolds, kFails, kMore, kBlocked };
  // The ops of one branch that are not listed yet.
  struct Branch {
    const kw_op* next;
    const kw_op* end;
    kw_op_result* maybe_results;
  };

  void ListOps();
  void Take(bool then_side);
  Verdict Decide(size_t* keys_left);
  Verdict Compare(const kw_cmp& cmp, size_t* keys_left);
  Verdict CompareRange(const kw_cmp& cmp, size_t* keys_left);
  Verdict CompareKey(const kw_cmp& cmp, const Item& item, const VersionInfo& info, size_t* keys_left);
  void WantFrom(size_t compare);

  Mvcc* const mvcc_;
  const kw_txn txn_;
  const int64_t revision_;
  RunRecords* const records_;
  Reply* const maybe_reply_;

  absl::InlinedVector<Op, 4> ops_;
  absl::InlinedVector<Branch, 2> branches_;  // The innermost last.
  kw_op_result root_{};

  // The txn whose compares are looked at; null between two.
  const kw_txn* maybe_txn_;
  kw_op_result* maybe_result_;
  size_t compare_ = 0;
  // For the bytes of the last record. One that is to be read counts alike.
  size_t keys_of_record_ = 16;
  // Within a compare of a range:
  bool in_range_ = false;
  bool found_ = false;  // A key that exists.
  std::string cursor_;  // The next key to visit.
};

}  // namespace keyway::mvcc
