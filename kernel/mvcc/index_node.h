// SPDX-License-Identifier: Apache-2.0
//
// An inner node of the key index. Internal to kernel/mvcc.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/mvcc/index_leaf.h"
#include "kernel/mvcc/record.h"

namespace keyway::mvcc {

// A number of live keys, and the size of their newest records.
struct KeyTotals {
  int64_t keys = 0, record_bytes = 0;

  void Add(const KeyTotals& other) {
    keys += other.keys;
    record_bytes += other.record_bytes;
  }
};

// The latest creations and deletions of keys in a subtree. They turn the subtree's current count into its count at an
// older revision.
class CountLog {
 public:
  // Records that the count changed by `change`, which is 1 or -1, at `main`. `previous_main` is the highest revision
  // at which the count had changed before.
  void Append(int64_t previous_main, int64_t main, int64_t change);
  void Clear() { events_ = std::vector<uint32_t>(); }
  // Returns the sum of the changes from `begin` on, or nothing if the log cannot tell. Adds its cost to `*work`.
  std::optional<int64_t> SumFrom(Revision begin, size_t* work) const;

 private:
  static constexpr size_t kEventsMax = 1024;

  int64_t MainOf(uint32_t event) const { return base_main_ + (event >> 1); }

  std::vector<uint32_t> events_;  // Twice the distance from base_main_, plus 1 for a creation.
  int64_t base_main_ = 0;
  int64_t complete_from_ = 0;  // Unless the log is empty, it has all events from this main revision on.
};

struct InnerNode {
  struct Child {
    void* node = nullptr;                  // A Leaf if the parent has leaves, and otherwise an InnerNode.
    uint32_t leaf_id = Position::kNoLeaf;  // Only for a leaf.
    KeyTotals totals;
    int64_t count_changed_main = 0;  // No key below was created or deleted after this revision.

    Leaf* leaf() const { return static_cast<Leaf*>(node); }
    InnerNode* inner() const { return static_cast<InnerNode*>(node); }
  };
  static constexpr size_t kPrefixBytesMax = 110;

  // Returns the index of the child that covers `key`.
  uint32_t FindChild(std::string_view key) const;
  // Recomputes the prefix and the heads after the bounds have changed.
  void IndexBounds();
  // Returns the parent's entry for this node.
  Child Summarize();

  InnerNode* parent = nullptr;
  uint32_t position = 0;  // Among the parent's children.
  uint32_t count = 0;
  CountLog log;  // The root keeps none.
  bool has_leaves = false;
  // A search compares the key with the prefix of all bounds, then with their next eight bytes, and reads a whole bound
  // only on a tie. Source: Graefe and Larson, "B-tree indexes and CPU caches", 2001 (poor man's normalized keys).
  uint8_t prefix_bytes = 0;
  char prefix[kPrefixBytesMax] = {};
  uint64_t heads[kFanoutMax] = {};
  Child children[kFanoutMax];
  std::string bounds[kFanoutMax];  // The lowest key that each child may hold. The first is empty.
};

}  // namespace keyway::mvcc
