// SPDX-License-Identifier: Apache-2.0
#include "supervision/call_stack.h"

#include <unistd.h>

#include <algorithm>

#include "supervision/faults.h"

namespace keyway::supervision {

[[gnu::tls_model("initial-exec")]] constinit thread_local CallStack* own_stack = nullptr;

namespace {

[[gnu::tls_model("initial-exec")]] constinit thread_local Culprit thread_owner;

// Frees the stack when its thread exits.
struct StackLease {
  bool is_requested = false;

  ~StackLease() {
    if (own_stack == nullptr) return;
    // exit() destroys the thread's variables first. The call stays recorded, and is reported before any other exit handler.
    if (own_stack->depth.load(std::memory_order_relaxed) != 0) {
      WatchExits();
      return;
    }
    own_stack->thread.store(0, std::memory_order_release);
    own_stack = nullptr;
  }
};
constinit thread_local StackLease stack_lease;

constinit std::array<CallStack, kStacksMax> stacks;
std::atomic<size_t> used_stack_count{0};
std::atomic<CallStack* (*)()> stack_source{&TakeLocalCallStack};

CallStack* ClaimFreeStack() {
  const pid_t self = gettid();
  for (size_t i = 0; i < kStacksMax; ++i) {
    pid_t none = 0;
    if (!stacks[i].thread.compare_exchange_strong(none, self, std::memory_order_acquire)) continue;
    size_t count = used_stack_count.load(std::memory_order_relaxed);
    while (count < i + 1 && !used_stack_count.compare_exchange_weak(count, i + 1)) {
    }
    return &stacks[i];
  }
  return nullptr;
}

}  // namespace

std::span<CallStack> ListCallStacks() {
  return std::span(stacks).first(used_stack_count.load(std::memory_order_acquire));
}

CallStack* TakeLocalCallStack() {
  if (own_stack == nullptr && !stack_lease.is_requested) {
    stack_lease.is_requested = true;
    own_stack = ClaimFreeStack();
  }
  return own_stack;
}

CallStack* TakeCallStack() { return own_stack = stack_source.load(std::memory_order_relaxed)(); }

void UseCallStacksOf(const HostService& host) { stack_source.store(host.take_stack); }

Culprit FindCulprit() {
  const size_t depth = own_stack == nullptr ? 0 : own_stack->depth.load(std::memory_order_relaxed);
  if (depth == 0) return thread_owner;
  const CallFrame& frame = own_stack->frames[std::min(depth, kFramesMax) - 1];
  return {.plugin = frame.plugin.load(), .function = frame.function.load()};
}

void SetThreadOwner(const Culprit& creator) {
  thread_owner = {.plugin = creator.plugin, .function = creator.function, .is_own_thread = true};
}

}  // namespace keyway::supervision
