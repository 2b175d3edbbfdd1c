// SPDX-License-Identifier: Apache-2.0
#include "kernel/auth/rights_walk.h"

#include <algorithm>

namespace keyway::auth {

void RightsWalk::Add(const KeySet& keys) { Push(&keys, keys.FindFrom({})); }

void RightsWalk::Push(const KeySet* keys, const Span* maybe_span) {
  if (maybe_span == nullptr) return;
  heap_.push_back({keys, maybe_span});
  std::push_heap(heap_.begin(), heap_.end(), IsLater);
}

const Span* RightsWalk::Find(std::string_view key, size_t* looks) {
  const Span* last = nullptr;
  while (!heap_.empty() && heap_.front().span->begin <= key) {
    std::pop_heap(heap_.begin(), heap_.end(), IsLater);
    const KeySet* const keys = heap_.back().keys;
    heap_.pop_back();
    ++*looks;
    const Span* span = keys->FindFrom(key);
    if (span != nullptr && span->begin <= key) {
      if (span->end.empty()) return span;
      if (last == nullptr || last->end < span->end) last = span;
      span = keys->FindFrom(span->end);
    }
    Push(keys, span);
  }
  return last;
}

}  // namespace keyway::auth
