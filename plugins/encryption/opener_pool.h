// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <memory>
#include <mutex>
#include <utility>
#include <vector>

#include "keyway/cipher.hpp"

namespace keyway::encryption {

// Lends cipher::Openers to concurrent readers, so that the prepared contexts outlast a read. The pool holds at most one for
// each thread that has read at the same time. One mutex guards it.
class OpenerPool {
 public:
  explicit OpenerPool(const cipher::Key& key) : key_(key) {}

  // Returns the result of `use(opener)`.
  template <typename Use>
  auto Lend(Use use) {
    std::unique_ptr<cipher::Opener> opener;
    {
      const std::lock_guard lock(mutex_);
      if (!idle_.empty()) {
        opener = std::move(idle_.back());
        idle_.pop_back();
      }
    }
    if (opener == nullptr) opener = std::make_unique<cipher::Opener>(key_);
    const auto result = use(*opener);
    const std::lock_guard lock(mutex_);
    idle_.push_back(std::move(opener));
    return result;
  }

 private:
  const cipher::Key key_;
  std::mutex mutex_;
  std::vector<std::unique_ptr<cipher::Opener>> idle_;
};

}  // namespace keyway::encryption
