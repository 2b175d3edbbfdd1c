// SPDX-License-Identifier: Apache-2.0
//
// RightsWalk: goes through what several roles permit, in the order of the keys: a merge by a heap. A role is looked at
// again only when the walk has come to its next range, so a whole walk costs no more than there are roles and ranges.
#pragma once

#include <cstddef>
#include <string_view>

#include "absl/container/inlined_vector.h"
#include "kernel/auth/key_set.h"

namespace keyway::auth {

class RightsWalk {
 public:
  // Before the first Find(). It outlives this, unchanged.
  void Add(const KeySet& keys);
  // Of the spans that have the key, the one that ends last; null if none has it. The key is at or behind the end of the
  // span that was found before. Adds to `*looks` how many sets it has searched.
  const Span* Find(std::string_view key, size_t* looks);

 private:
  struct Next {
    const KeySet* keys;
    const Span* span;  // Its first one that the walk has not passed.
  };
  static bool IsLater(const Next& a, const Next& b) { return a.span->begin > b.span->begin; }
  void Push(const KeySet* keys, const Span* maybe_span);

  absl::InlinedVector<Next, 4> heap_;
};

}  // namespace keyway::auth
