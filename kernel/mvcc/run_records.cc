// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/run_records.h"

#include "kernel/base/check.h"

namespace keyway::mvcc {

SharedBytes RunRecords::FindRead(Revision revision) const {
  auto at = read_.find({revision.main, revision.sub});
  return at == read_.end() ? SharedBytes() : at->second;
}

void RunRecords::Want(const Item& item, Revision revision) {
  if (!missing_.empty() && missing_.back() == revision) return;
  if (!Find(item, revision).has_value()) missing_.push_back(revision);
}

bool RunRecords::Resume(SharedBytes* records, size_t count) {
  KW_CHECK(count <= missing_.size());
  for (size_t i = 0; i < count; ++i) {
    if (!mvcc_->TakeRead(missing_[i], records[i])) return false;
    read_[{missing_[i].main, missing_[i].sub}] = std::move(records[i]);
  }
  missing_.clear();
  return true;
}

}  // namespace keyway::mvcc
