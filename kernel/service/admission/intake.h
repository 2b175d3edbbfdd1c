// SPDX-License-Identifier: Apache-2.0
//
// Intake: a turn takes so much of what may become a command, however much has come. Checking and encoding one costs by
// its operations and bytes, and a thousand clients can send a megabyte each at once. The others wait here, in order, and
// are not opened yet. Small ones have a queue of their own, so that they pass a flood of large ones; ranges and renewals
// of leases never wait here. The kernel's limit on the time of a request counts from when it leaves.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>

#include "keyway/kernel.h"

namespace keyway::core {

// The operations and compares of all branches, and their bytes, counted as keys. Stops counting above `keys_max`.
size_t WeightOf(const kw_txn& txn, size_t keys_max);

class Intake {
 public:
  // `keys`: what apply does in this turn. It takes one request of each queue at least.
  void BeginTurn(size_t keys);
  // Whether the request has to wait for Next(). It stays its plugin's.
  [[nodiscard]] bool Holds(kw_request* request);
  // One that has waited and that this turn has room for; null if there is none.
  kw_request* Next();
  // For the one that Next() gave last: what it has cost beyond its weight.
  void Charge(size_t keys) { (was_small_ ? small_ : large_).Charge(keys); }

  size_t size() const { return small_.waiting.size() + large_.waiting.size(); }

 private:
  struct Queue {
    void Charge(size_t keys) { keys_left -= std::min(keys_left, keys); }

    std::deque<kw_request*> waiting;
    size_t keys_left = SIZE_MAX;
  };
  Queue small_, large_;
  bool was_small_ = false;
};

}  // namespace keyway::core
