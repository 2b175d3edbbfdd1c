// SPDX-License-Identifier: Apache-2.0
//
// Counts how many keys the ranges and compares of a transaction visit, those of all its branches together, before it is
// run: 2 KB can ask for millions. In slices, since counting millions takes time as well. Deletes count where they
// overlap: each goes through the keys that are deleted already.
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
// The operations and compares, of all branches, that need the record of one key.
size_t CountNeededRecords(const kw_txn& txn);
// Of those, the ones that are large, or not in memory, so that nobody knows.
size_t CountLargeRecords(const Mvcc& mvcc, const kw_txn& txn);

struct KeyRange {
  kw_slice key, end;
};
// Adds the ranges, of all branches, whose values are compared: with one that is given, or with each other to sort them.
void FindComparedValues(const kw_txn& txn, std::vector<KeyRange>* out);

class TxnVisits {
 public:
  // What `txn` points to outlives it.
  explicit TxnVisits(const kw_txn& txn);

  // Those over more than one key; the others count as nothing.
  size_t range_count() const { return ranges_.size(); }
  // Counts up to `keys_max` more. False: that was all.
  bool Step(const Mvcc& mvcc, size_t keys_max);
  size_t count() const { return count_; }

 private:
  void AddRepeated(std::vector<KeyRange> deletes);

  std::vector<KeyRange> ranges_;
  size_t at_ = 0;     // Of ranges_.
  std::string next_;  // In it; empty: its begin.
  size_t count_ = 0;
};

}  // namespace keyway::mvcc
