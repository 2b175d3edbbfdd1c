// SPDX-License-Identifier: Apache-2.0
//
// The plugin call that each thread is in. The watchdog measures these calls, and a crash is attributed to them. Entering
// and leaving a call take a few stores to the thread's own memory, and read no clock.
//
// check-host pushes its frames on the stacks of its host, so kHostService needs a new number if a struct here changes.
#pragma once

#include <sys/types.h>

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <span>

#include "keyway/checker.h"

namespace keyway::supervision {

// Labels and functions must live as long as the process.
struct PluginLabel {
  const char* id = "";
  const char* version = "";
};

struct Function {
  const char* name = "";              // An example is "kv-store.write".
  uint32_t thread = KW_THREAD_OTHER;  // KW_THREAD_OTHER stands for [any].
  bool is_long = false;               // Its completion may take as long as [control] functions.
  bool is_timed_by_host = false;      // The host fails it at a deadline, so it never stops the node.
  bool is_storage = false;            // It belongs to a store or a log, so a slow disk may delay it.
};

struct CallFrame {
  std::atomic<const PluginLabel*> plugin{nullptr};
  std::atomic<const Function*> function{nullptr};
  std::atomic<uint64_t> sequence{0};  // It changes with each call.
};

// Calls nest when a plugin calls the host, which calls another plugin. Deeper calls and further threads are not recorded.
inline constexpr size_t kFramesMax = 12;
inline constexpr size_t kStacksMax = 512;

struct alignas(64) CallStack {
  std::atomic<uint32_t> depth{0};
  std::atomic<pid_t> thread{0};  // It is 0 while the stack is free.
  std::array<CallFrame, kFramesMax> frames;
};

// Signal handlers read this variable, so an access must not allocate.
[[gnu::tls_model("initial-exec")]] extern constinit thread_local CallStack* own_stack;

// Returns every stack that a thread has ever used.
std::span<CallStack> ListCallStacks();
// Returns the calling thread's stack, which it keeps until it exits, or NULL if there are too many threads.
CallStack* TakeCallStack();

class CallScope {
 public:
  CallScope(const PluginLabel& plugin, const Function& function)
      : stack_(own_stack != nullptr ? own_stack : TakeCallStack()) {
    if (stack_ == nullptr) return;
    const uint32_t depth = stack_->depth.load(std::memory_order_relaxed);
    if (depth < kFramesMax) {
      CallFrame& frame = stack_->frames[depth];
      frame.plugin.store(&plugin, std::memory_order_relaxed);
      frame.function.store(&function, std::memory_order_relaxed);
      frame.sequence.store(frame.sequence.load(std::memory_order_relaxed) + 1, std::memory_order_relaxed);
    }
    stack_->depth.store(depth + 1, std::memory_order_release);
  }
  ~CallScope() {
    if (stack_ == nullptr) return;
    stack_->depth.store(stack_->depth.load(std::memory_order_relaxed) - 1, std::memory_order_release);
  }
  CallScope(const CallScope&) = delete;
  CallScope& operator=(const CallScope&) = delete;

 private:
  CallStack* const stack_;
};

struct Culprit {
  const PluginLabel* plugin = nullptr;  // It is NULL if the thread runs only the host's code.
  const Function* function = nullptr;
  bool is_own_thread = false;  // The plugin started this thread, during `function`.
};

// Returns the calling thread's innermost call, or else the plugin that started the thread. Signal handlers may call it.
Culprit FindCulprit();
// Records which plugin started the calling thread. A thread of the host that starts during a plugin's call passes {}.
void SetThreadOwner(const Culprit& creator);

// A host that reports crashes and hangs itself offers this private service to check-host.
inline constexpr char kHostService[] = "keyway.private.supervision/1";
struct HostService {
  CallStack* (*take_stack)();
  // Keeps a violation for the next start of the node.
  void (*save_fault)(const PluginLabel* plugin, const char* function, const char* rule);
};

// Returns a stack of this copy of the library. It is the host's take_stack().
CallStack* TakeLocalCallStack();
// Makes TakeCallStack() use the host's stacks. Call it before any other thread enters a call.
void UseCallStacksOf(const HostService& host);

}  // namespace keyway::supervision
