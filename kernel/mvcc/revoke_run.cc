// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/revoke_run.h"

#include <algorithm>
#include <optional>

namespace keyway::mvcc {

RevokeRun::RevokeRun(Mvcc* mvcc, int64_t lease)
    : mvcc_(mvcc), lease_(lease), found_(mvcc_->leases_->Exists(lease)) {
  mvcc_->BeginWrite();
}

Progress RevokeRun::Step(size_t keys_max) {
  keys_left_ = std::max<size_t>(keys_max, 1);
  if (found_ && !DeleteSome()) return Progress::kMore;
  mvcc_->Commit();
  if (found_) mvcc_->leases_->Forget(lease_);
  return Progress::kDone;
}

// False: there may be more.
bool RevokeRun::DeleteSome() {
  while (keys_left_ > 0) {
    std::optional<Item> item = mvcc_->index_.FindFirstOfLease(lease_);
    if (!item.has_value()) return true;
    mvcc_->index_.CopyKey(item->position(), &key_);
    mvcc_->Delete(key_, &*item);
    keys_left_ -= std::min(keys_left_, 1 + key_.size() / kBytesPerKey);
  }
  return false;
}

}  // namespace keyway::mvcc
