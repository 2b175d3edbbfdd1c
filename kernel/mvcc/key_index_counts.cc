// SPDX-License-Identifier: Apache-2.0
//
// Counts over ranges of the key index. They pass over every subtree whose count is known, and visit only the keys at the
// ends of the range and in leaves whose count has changed since the requested revision.
#include <algorithm>
#include <cstdint>
#include <optional>

#include "absl/container/inlined_vector.h"
#include "kernel/mvcc/key_index.h"

namespace keyway::mvcc {
namespace {

// Returns the number of keys below `child` that are live before `end`, if no key has to be read for that.
std::optional<int64_t> FindCount(const InnerNode::Child& child, bool is_leaf, Revision end, size_t* work) {
  if (child.count_changed_main < end.main) return child.totals.keys;
  if (is_leaf) return std::nullopt;
  constexpr size_t kCacheMissWork = 4;
  *work += kCacheMissWork;
  const std::optional<int64_t> later = child.inner()->log.SumFrom(end, work);
  if (!later.has_value()) return std::nullopt;
  return child.totals.keys - *later;
}

KeyTotals CountSlots(const Leaf& leaf, uint32_t first, uint32_t end_slot, Revision end) {
  KeyTotals totals;
  Item item;
  for (uint32_t slot = first; slot < end_slot; ++slot) {
    leaf.Unpack(slot, &item);
    VersionInfo info;
    if (item.Before(end, &info)) totals.Add({1, item.record_bytes()});
  }
  return totals;
}

}  // namespace

// The sizes in the result are right only if `end` is above all revisions.
KeyTotals KeyIndex::Walk(WalkGoal goal, Span* span, Revision end, size_t work_max, size_t* work) const {
  KeyTotals totals;
  if (span->empty()) return totals;
  absl::InlinedVector<const void*, 8> end_path;  // The nodes that hold the end of the span.
  if (span->end != Position()) {
    end_path.push_back(leaves_[span->end.leaf].leaf);
    for (const InnerNode* node = leaves_[span->end.leaf].parent; node != nullptr; node = node->parent) {
      end_path.push_back(node);
    }
  }
  const InnerNode* node = leaves_[span->begin.leaf].parent;
  uint32_t position = leaves_[span->begin.leaf].position, slot = span->begin.slot;
  while (true) {
    const Child& child = node->children[position];
    const bool holds_end = std::find(end_path.begin(), end_path.end(), child.node) != end_path.end();
    std::optional<int64_t> count;
    if (!holds_end && slot == 0) count = FindCount(child, node->has_leaves, end, work);
    if (count.has_value() && (goal == WalkGoal::kCount || *count == 0)) {
      totals.Add({*count, child.totals.record_bytes});
    } else if (!node->has_leaves) {
      node = child.inner();
      position = 0;
      continue;
    } else if (goal == WalkGoal::kFirstLive) {
      span->begin = {child.leaf_id, slot};
      return totals;
    } else {
      const uint32_t end_slot = holds_end ? span->end.slot : child.leaf()->count();
      totals.Add(CountSlots(*child.leaf(), slot, end_slot, end));
      *work += end_slot - slot;
      if (holds_end) break;
    }
    slot = 0;
    while (++position == node->count && node->parent != nullptr) {
      position = node->position;
      node = node->parent;
    }
    if (position == node->count) break;
    if (*work < work_max) continue;
    for (; !node->has_leaves; position = 0) node = node->children[position].inner();
    span->begin = {node->children[position].leaf_id, 0};
    return totals;
  }
  span->begin = span->end;
  return totals;
}

int64_t KeyIndex::CountLive(Span* span, Revision end, size_t work_max, size_t* work) const {
  return Walk(WalkGoal::kCount, span, end, work_max, work).keys;
}

void KeyIndex::SkipAbsent(Span* span, Revision end, size_t work_max, size_t* work) const {
  Walk(WalkGoal::kFirstLive, span, end, work_max, work);
}

KeyTotals KeyIndex::SumLive(Span span) const {
  size_t work = 0;
  return Walk(WalkGoal::kCount, &span, {INT64_MAX}, SIZE_MAX, &work);
}

}  // namespace keyway::mvcc
