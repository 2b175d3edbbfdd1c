// SPDX-License-Identifier: Apache-2.0
//
// IdTable: items under ids that count up, and that mostly go in the order in which they came. Nothing is hashed, sorted
// or moved, so no call takes longer the more there are, but ForEach().
//
// Memory: as many items as there ever were at once, and 8 bytes for each id since the oldest that is still there.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <vector>

namespace keyway::core {

template <typename Item>
class IdTable {
 public:
  explicit IdTable(uint64_t first_id) : first_id_(first_id) {}

  // That of the next Add().
  uint64_t next_id() const { return first_id_ + by_id_.size(); }
  // An Item{}, which stays where it is until it is erased.
  Item* Add() {
    if (unused_.empty()) return by_id_.emplace_back(&items_.emplace_back());
    Item* const item = by_id_.emplace_back(unused_.back());
    unused_.pop_back();
    return item;
  }
  // The memory that the next Add() will use, for prefetching. It is null if that Add() allocates.
  const Item* next_unused() const { return unused_.empty() ? nullptr : unused_.back(); }
  // Null if there is none.
  Item* Find(uint64_t id) const { return id - first_id_ < by_id_.size() ? by_id_[id - first_id_] : nullptr; }
  // There is one.
  void Erase(uint64_t id) {
    Item* const item = unused_.emplace_back(by_id_[id - first_id_]);
    by_id_[id - first_id_] = nullptr;
    for (size_t i = 0; i < kForgottenMax && !by_id_.empty() && by_id_.front() == nullptr; ++i, ++first_id_) {
      by_id_.pop_front();
    }
    *item = Item{};
  }
  size_t size() const { return items_.size() - unused_.size(); }

  // Calls visit(id, Item*) for those that there are now, ascending. It may add and erase.
  template <typename Visit>
  void ForEach(Visit visit) const {
    for (uint64_t id = first_id_, end = next_id(); id != end; ++id) {
      if (Item* const item = Find(id)) visit(id, item);
    }
  }

 private:
  static constexpr size_t kForgottenMax = 1024;  // Ids, by one call: millions may be behind one that stayed.

  uint64_t first_id_;  // Of by_id_.
  std::deque<Item*> by_id_;
  std::deque<Item> items_;
  std::vector<Item*> unused_;
};

}  // namespace keyway::core
