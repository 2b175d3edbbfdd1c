// SPDX-License-Identifier: Apache-2.0
//
// Counts how many keys the ranges and compares of a transaction visit, those of all its branches together, before it is
// run: 2 KB can ask for millions. In slices, since counting millions takes time as well.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "kernel/mvcc/mvcc.h"
#include "keyway/kernel.h"

namespace keyway::mvcc {

// Whether the ranges that `txn` compares or deletes have `keys_max` keys or more together: no other write can be applied
// before it has visited all of them. Or whether it compares the values of a range or writes an old value again: how
// large those are is known only when it is applied.
bool HoldsUpWrites(const Mvcc& mvcc, const kw_txn& txn, size_t keys_max);
// Adds the compares, of all branches, that read the values of a range.
void FindComparedValues(const kw_txn& txn, std::vector<const kw_cmp*>* out);

class TxnVisits {
 public:
  // What `txn` points to outlives it.
  explicit TxnVisits(const kw_txn& txn) { Add(txn); }

  // Those over more than one key; the others count as nothing.
  size_t range_count() const { return ranges_.size(); }
  // Counts up to `keys_max` more. False: that was all.
  bool Step(const Mvcc& mvcc, size_t keys_max);
  size_t count() const { return count_; }

 private:
  struct Range {
    kw_slice key, end;
  };
  void Add(const kw_txn& txn);
  void Add(kw_slice key, kw_slice end);

  std::vector<Range> ranges_;
  size_t at_ = 0;     // Of ranges_.
  std::string next_;  // In it; empty: its begin.
  size_t count_ = 0;
};

}  // namespace keyway::mvcc
