// SPDX-License-Identifier: Apache-2.0
//
// The core's end of its inbox. Of what clients have put there (requests, and calls about watches) a turn takes so many,
// however many have come; the rest waits here, in order. Frames, ticks and ended jobs pass them.
#pragma once

#include <algorithm>
#include <cstddef>
#include <utility>

#include "kernel/base/executor.h"
#include "kernel/base/inbox.h"

namespace keyway::core {

// All [core].
class InboxReader {
 public:
  // More than a turn serves of requests: they are to wait where small ones pass large ones.
  static constexpr size_t kClientItemsPerTurn = 2500;

  // `inbox` outlives this.
  explicit InboxReader(Inbox* inbox) : inbox_(inbox) {}

  // One turn's share: calls take(InboxNode*) for each, which owns it then, and returns as how many more items
  // it counts. Of clients' items those never wait of which is_urgent(InboxNode*) says so.
  template <typename Take, typename IsUrgent>
  void Read(Take take, IsUrgent is_urgent) {
    size_t left = ReadWaiting(kClientItemsPerTurn, take);
    for (InboxNode *item = inbox_->Take(), *next; item != nullptr; item = next) {
      next = item->next;
      const auto kind = static_cast<InboxKind>(item->kind);
      if (kind == InboxKind::kRequest || kind == InboxKind::kClientCommand) {
        if (left != 0) {
          --left;
        } else if (!is_urgent(item)) {
          Keep(item);
          continue;
        }
      }
      left -= std::min(left, take(item));
    }
  }
  // The same with up to `max` of those that wait here. Returns what is left of `max`.
  template <typename Take>
  size_t ReadWaiting(size_t max, Take take) {
    while (max != 0 && first_ != nullptr) max -= std::min(max, 1 + take(std::exchange(first_, first_->next)));
    return max;
  }
  bool is_waiting() const { return first_ != nullptr; }

 private:
  void Keep(InboxNode* item) {
    item->next = nullptr;
    (first_ == nullptr ? first_ : last_->next) = item;
    last_ = item;
  }

  Inbox* const inbox_;
  InboxNode *first_ = nullptr, *last_ = nullptr;
};

}  // namespace keyway::core
