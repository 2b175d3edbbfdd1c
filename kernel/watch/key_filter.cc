// SPDX-License-Identifier: Apache-2.0
#include "kernel/watch/key_filter.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace keyway::watch {

void KeyFilter::Add(const Group& group) {
  if (group.single) {
    keys_.push_back(group.start());
  } else {
    ranges_.push_back({group.start(), group.end(), group.unbounded()});
  }
}

void KeyFilter::Seal() {
  std::ranges::sort(keys_);
  std::ranges::sort(ranges_, {}, &Range::start);
  std::vector<Range> merged;
  for (Range& range : ranges_) {
    if (merged.empty() || (!merged.back().is_unbounded && merged.back().end < range.start)) {
      merged.push_back(std::move(range));
      continue;
    }
    merged.back().is_unbounded |= range.is_unbounded;
    merged.back().end = std::max(merged.back().end, range.end);
  }
  ranges_ = std::move(merged);
}

void KeyFilter::RemoveKey(std::string_view key) {
  const auto [first, last] = std::equal_range(keys_.begin(), keys_.end(), key);
  keys_.erase(first, last);
}

bool KeyFilter::HasKey(std::string_view key) const {
  return std::binary_search(keys_.begin(), keys_.end(), key);
}

const KeyFilter::Range* KeyFilter::FindRange(std::string_view key) const {
  const auto after =
      std::ranges::partition_point(ranges_, [key](const Range& range) { return range.start <= key; });
  if (after == ranges_.begin()) return nullptr;
  const Range& range = *std::prev(after);
  return range.is_unbounded || key < range.end ? &range : nullptr;
}

bool KeyFilter::Covers(const Group& group) const {
  const Range* const range = FindRange(group.start());
  if (group.single) return range != nullptr || HasKey(group.start());
  return range != nullptr && (range->is_unbounded || (!group.unbounded() && group.end() <= range->end));
}

}  // namespace keyway::watch
