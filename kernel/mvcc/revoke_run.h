// SPDX-License-Identifier: Apache-2.0
//
// Ends a lease, in slices that the caller bounds: for revocation and expiry.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "kernel/mvcc/mvcc.h"

namespace keyway::mvcc {

// Deletes the keys of a lease in one revision, in key order, and then forgets the lease.
// Like TxnRun it is the only write under way, and all else goes on. `mvcc` outlives it.
class RevokeRun {
 public:
  RevokeRun(Mvcc* mvcc, int64_t lease);
  RevokeRun(const RevokeRun&) = delete;
  RevokeRun& operator=(const RevokeRun&) = delete;

  // Whether there was such a lease. If not, nothing changes.
  bool found() const { return found_; }
  // Deletes up to `keys_max` keys. Never kBlocked: no record is needed for that.
  Progress Step(size_t keys_max);
  // Of `keys_max`, what the last step left.
  size_t keys_left() const { return keys_left_; }

 private:
  bool DeleteSome();

  Mvcc* const mvcc_;
  const int64_t lease_;
  const bool found_;
  size_t keys_left_ = 0;
  std::string key_;  // A buffer for the key that is being deleted.
};

}  // namespace keyway::mvcc
