// SPDX-License-Identifier: Apache-2.0
//
// Inbox: a queue from many threads to one. Push is lock-free and makes a system call only when the
// receiver sleeps; the receiver takes everything at once, in order of arrival (per sender).
#pragma once

#include <atomic>
#include <cstdint>
#include <initializer_list>

#include "kernel/base/check.h"
#include "kernel/base/futex.h"

namespace keyway::core {

// Embedded in whatever is queued. The queue owns nothing.
struct InboxNode {
  InboxNode* next = nullptr;
  uint64_t kind = 0;  // The receiver's business.
};

class Inbox {
 public:
  // The receiver can sleep through the items of one topic. Their order among the other items is kept.
  using Topic = uint8_t;
  static constexpr Topic kNoTopic = 0;

  // [any]
  void Push(InboxNode* node, Topic topic = kNoTopic) { Push(node, node, topic); }
  // [any] Several at once, each of which has the one before it as its `next`.
  void Push(InboxNode* first, InboxNode* last, Topic topic = kNoTopic) {
    InboxNode* head = head_.load(std::memory_order_relaxed);
    do {
      first->next = head;
    } while (!head_.compare_exchange_weak(head, last, std::memory_order_seq_cst, std::memory_order_relaxed));
    Wake(topic);
  }

  // Receiver: everything that has arrived, first come first, or nullptr.
  InboxNode* Take() {
    if (head_.load(std::memory_order_relaxed) == nullptr) return nullptr;
    InboxNode* reversed = head_.exchange(nullptr, std::memory_order_acquire);
    InboxNode* list = nullptr;
    while (reversed != nullptr) {
      // Each node is a miss of the cache. The request that it lies in comes meanwhile.
      for (const int line : {-1, 1, 2}) {
        __builtin_prefetch(reinterpret_cast<const void*>(reinterpret_cast<intptr_t>(reversed) + 64 * line));
      }
      InboxNode* next = reversed->next;
      reversed->next = list;
      list = reversed;
      reversed = next;
    }
    return list;
  }

  bool Empty() const { return head_.load(std::memory_order_relaxed) == nullptr; }

  // Receiver: returns when something has arrived.
  void Wait() {
    while (true) {
      sleeping_.store(1, std::memory_order_seq_cst);
      if (head_.load(std::memory_order_seq_cst) != nullptr) {
        sleeping_.store(0, std::memory_order_relaxed);
        return;
      }
      FutexWait(&sleeping_, 1);
    }
  }
  // Receiver: returns when something has arrived or `timeout_ns` have passed. It may return earlier. Items of the topic
  // `deferred` do not wake the receiver.
  void WaitFor(uint64_t timeout_ns, Topic deferred = kNoTopic) {
    sleeping_.store(1 + deferred, std::memory_order_seq_cst);
    if (head_.load(std::memory_order_seq_cst) == nullptr) FutexWaitFor(&sleeping_, 1 + deferred, timeout_ns);
    sleeping_.store(0, std::memory_order_relaxed);
  }

 private:
  void Wake(Topic topic) {
    const int32_t sleeping = sleeping_.load(std::memory_order_seq_cst);
    if (sleeping == 0 || (topic != kNoTopic && sleeping == 1 + topic)) return;
    if (sleeping_.exchange(0, std::memory_order_seq_cst) != 0) FutexWakeOne(&sleeping_);
  }

  std::atomic<InboxNode*> head_{nullptr};
  std::atomic<int32_t> sleeping_{0};  // While the receiver sleeps, 1 plus the deferred topic.
};

}  // namespace keyway::core
