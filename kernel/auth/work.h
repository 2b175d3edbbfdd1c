// SPDX-License-Identifier: Apache-2.0
//
// Work: what questions about users, and changes of them, have cost. A user may have a thousand roles and a role as many
// ranges, so whoever asks for many requests in one turn takes this off its budget after each. No state depends on it.
#pragma once

#include <cstddef>
#include <utility>

namespace keyway::auth {

class Work {
 public:
  // A look: for one key in one role, or among the keys of a lease.
  void AddLooks(size_t looks) { looks_ += looks; }
  void AddBytes(size_t bytes) { looks_ += bytes / kBytesPerLook; }  // That were encoded.

  // Since the last Take(), in keys of a turn's budgets. A look takes 0.15 us, and a write is asked about twice.
  size_t keys() const { return looks_ / kLooksPerKey; }
  size_t Take() { return std::exchange(looks_, looks_ % kLooksPerKey) / kLooksPerKey; }

 private:
  static constexpr size_t kLooksPerKey = 3, kBytesPerLook = 40;

  size_t looks_ = 0;
};

}  // namespace keyway::auth
