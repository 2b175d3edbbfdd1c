// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/revoke_run.h"

#include <algorithm>

namespace keyway::mvcc {

RevokeRun::RevokeRun(Mvcc* mvcc, int64_t lease)
    : mvcc_(mvcc), lease_(lease), found_(mvcc_->leases_->Exists(lease)) {
  mvcc_->BeginWrite();
}

Progress RevokeRun::Step(size_t keys_max) {
  keys_left_ = std::max<size_t>(keys_max, 1);
  if (!deleted_) {
    if (found_ && !DeleteSome()) return Progress::kMore;
    mvcc_->Commit();
    deleted_ = true;
  }
  return found_ && mvcc_->leases_->Forget(lease_, keys_left_) ? Progress::kMore : Progress::kDone;
}

// False: there may be more.
bool RevokeRun::DeleteSome() {
  constexpr size_t kKeysPerBatch = 256;
  while (keys_left_ > 0) {
    const size_t count = std::min(keys_left_, kKeysPerBatch);
    keys_.clear();
    mvcc_->leases_->KeysFrom(lease_, cursor_, count, &keys_);
    size_t done = 0;
    for (; done < keys_.size() && keys_left_ > 0; ++done) {
      Item* item = mvcc_->index_.Find(keys_[done]);
      if (item != nullptr && !item->tombstone()) mvcc_->Delete(item, /*detach=*/false);
      keys_left_ -= std::min(keys_left_, 1 + keys_[done].size() / kBytesPerKey);
    }
    if (done == keys_.size() && done < count) return true;
    cursor_ = keys_[done - 1];
    cursor_.push_back('\0');  // The next key there can be.
  }
  return false;
}

}  // namespace keyway::mvcc
