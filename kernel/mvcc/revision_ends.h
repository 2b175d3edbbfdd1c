// SPDX-License-Identifier: Apache-2.0
//
// Remembers the last sub-revision of each revision that has several records. The keys in the store cannot show that
// the last records of a revision are lost, and the index is ordered by key, so it cannot be asked for a revision.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <iterator>

#include "kernel/mvcc/record.h"

namespace keyway::mvcc {

class RevisionEnds {
 public:
  // Notes that a record exists. This takes constant time if the revisions ascend.
  void Add(Revision revision) {
    if (revision.sub == 0) return;
    if (ends_.empty() || ends_.back().main < revision.main) {
      ends_.push_back(revision);
      return;
    }
    const auto at = ends_.back().main == revision.main
                        ? std::prev(ends_.end())
                        : ends_.begin() + (FindFrom(revision.main) - ends_.begin());
    if (at->main == revision.main) {
      at->sub = std::max(at->sub, revision.sub);
    } else {
      ends_.insert(at, revision);
    }
  }

  // Forgets the revisions below `main`.
  void DropBelow(int64_t main) { ends_.erase(ends_.begin(), FindFrom(main)); }

  // Returns the highest sub-revision of `main`, or 0 if none was noted.
  [[nodiscard]] int32_t FindLastSub(int64_t main) const {
    const auto found = FindFrom(main);
    return found != ends_.end() && found->main == main ? found->sub : 0;
  }

 private:
  [[nodiscard]] std::deque<Revision>::const_iterator FindFrom(int64_t main) const {
    return std::ranges::lower_bound(ends_, main, {}, &Revision::main);
  }

  std::deque<Revision> ends_;
};

}  // namespace keyway::mvcc
