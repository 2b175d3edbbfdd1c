// SPDX-License-Identifier: Apache-2.0
//
// The records of one TxnRun: those in memory, and those that were read for it. What was
// read is the run's own until it is used, so a run ends although it needs more than the cache holds and
// although others read meanwhile. No budget counts it, so a run uses what one read has brought before it asks for more,
// and wants nothing that lies behind a walk over a range. Internal to kernel/mvcc.
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "kernel/mvcc/mvcc.h"

namespace keyway::mvcc {

class RunRecords {
 public:
  explicit RunRecords(Mvcc* mvcc) : mvcc_(mvcc) {}

  // In memory or read for this run; else no value.
  SharedBytes Find(const Item& item, Revision revision) const {
    SharedBytes record = mvcc_->FindRecord(item, revision);
    if (record.has_value() || read_.empty()) return record;
    return FindRead(revision);
  }
  // Notes the record as missing if Find() has none.
  void Want(const Item& item, Revision revision);
  // It was used: if it is wanted again, it is read again.
  void Drop(Revision revision) {
    if (!read_.empty()) read_.erase({revision.main, revision.sub});
  }
  // The same for all that was read.
  void DropAll() {
    if (!read_.empty()) read_.clear();
  }

  // What was wanted and must be read from the engine.
  const std::vector<Revision>& missing() const { return missing_; }
  // One record for each of the first `count` of missing(); the others have to be wanted again.
  // False if one is lost or malformed.
  bool Resume(SharedBytes* records, size_t count);

 private:
  SharedBytes FindRead(Revision revision) const;

  Mvcc* const mvcc_;
  absl::flat_hash_map<std::pair<int64_t, int32_t>, SharedBytes> read_;
  std::vector<Revision> missing_;
};

}  // namespace keyway::mvcc
