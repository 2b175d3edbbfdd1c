// SPDX-License-Identifier: Apache-2.0
#include "call_stack.h"

namespace keyway::check {
namespace {

// Read in the handler of a signal, on any thread: so it is there without malloc(), and has no destructor to register.
[[gnu::tls_model("initial-exec")]] constinit thread_local CallStack* own_stack = nullptr;

// Gives it back at the end of the thread.
struct Ticket {
  bool is_asked = false;

  ~Ticket() {
    if (own_stack == nullptr) return;
    own_stack->depth.store(0, std::memory_order_relaxed);
    own_stack->is_taken.store(false, std::memory_order_release);
    own_stack = nullptr;
  }
};
constinit thread_local Ticket ticket;

std::array<CallStack, kStacksMax> stacks;
std::atomic<size_t> taken_count{0};  // Stacks behind it were never used.

CallStack* Take() {
  for (size_t i = 0; i < kStacksMax; ++i) {
    if (stacks[i].is_taken.load(std::memory_order_relaxed) ||
        stacks[i].is_taken.exchange(true, std::memory_order_acquire)) {
      continue;
    }
    size_t count = taken_count.load(std::memory_order_relaxed);
    while (count < i + 1 && !taken_count.compare_exchange_weak(count, i + 1)) {
    }
    return &stacks[i];
  }
  return nullptr;
}

}  // namespace

std::span<CallStack> AllCallStacks() {
  return std::span(stacks).first(taken_count.load(std::memory_order_acquire));
}

CallStack* OwnCallStack() {
  if (own_stack == nullptr && !ticket.is_asked) [[unlikely]] {
    ticket.is_asked = true;
    own_stack = Take();
  }
  return own_stack;
}

const CallStack* OwnCallStackIfAny() { return own_stack; }

}  // namespace keyway::check
