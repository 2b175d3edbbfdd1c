// SPDX-License-Identifier: Apache-2.0
//
// The leaves of the key index by number. A leaf keeps its number while its memory moves and the tree changes around it.
// Internal to kernel/mvcc.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

#include "kernel/mvcc/index_node.h"

namespace keyway::mvcc {

class LeafTable {
 public:
  struct Place {
    Leaf* leaf = nullptr;  // Null if the number is free.
    InnerNode* parent = nullptr;
    uint32_t position = 0;  // Among the parent's children. For a free number, the next free one.

    InnerNode::Child& child() const { return parent->children[position]; }
  };

  Place& operator[](uint32_t id) const { return blocks_[id / kBlockSize][id % kBlockSize]; }
  bool Contains(uint32_t id) const { return id < size_ && (*this)[id].leaf != nullptr; }

  uint32_t Add() {
    const uint32_t id = first_free_;
    if (id != Position::kNoLeaf) {
      first_free_ = (*this)[id].position;
      return id;
    }
    if (size_ % kBlockSize == 0) blocks_.push_back(std::make_unique<Place[]>(kBlockSize));
    return size_++;
  }
  void Remove(uint32_t id) {
    (*this)[id] = {.position = first_free_};
    first_free_ = id;
  }

  // Returns whether the keys of leaf `a` come before those of leaf `b`. It reads no key.
  bool IsBefore(uint32_t a, uint32_t b) const {
    const Place &of_a = (*this)[a], &of_b = (*this)[b];
    const InnerNode *above_a = of_a.parent, *above_b = of_b.parent;
    if (above_a == above_b) return of_a.position < of_b.position;
    while (above_a->parent != above_b->parent) {
      above_a = above_a->parent;
      above_b = above_b->parent;
    }
    return above_a->position < above_b->position;
  }

 private:
  static constexpr uint32_t kBlockSize = 256;

  std::vector<std::unique_ptr<Place[]>> blocks_;
  uint32_t size_ = 0;
  uint32_t first_free_ = Position::kNoLeaf;
};

}  // namespace keyway::mvcc
