// SPDX-License-Identifier: Apache-2.0
#include "host/system/libc_hooks.h"

#include <dlfcn.h>
#include <pthread.h>
#include <sys/mman.h>

#include <atomic>
#include <cerrno>
#include <csignal>
#include <new>

#include "supervision/faults.h"

#if defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
#define KW_HAS_SANITIZER
#endif
#endif
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__) || defined(KW_HAS_SANITIZER)

void keyway::InstallThreadHook() {}

#else

namespace keyway::hooks {
namespace {

std::atomic<bool> is_installed{false};

// The handler of a stack overflow needs another stack. Its pages cost no memory until a signal arrives.
class SignalStack {
 public:
  SignalStack()
      : memory_(
            mmap(nullptr, kBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0)) {
    const stack_t stack = {.ss_sp = memory_, .ss_flags = 0, .ss_size = kBytes};
    if (memory_ != MAP_FAILED) sigaltstack(&stack, nullptr);
  }
  ~SignalStack() {
    const stack_t none = {.ss_sp = nullptr, .ss_flags = SS_DISABLE, .ss_size = 0};
    if (memory_ != MAP_FAILED && sigaltstack(&none, nullptr) == 0) munmap(memory_, kBytes);
  }
  SignalStack(const SignalStack&) = delete;
  SignalStack& operator=(const SignalStack&) = delete;

 private:
  static constexpr size_t kBytes = 128 << 10;
  void* const memory_;
};

struct ThreadStart {
  void* (*run)(void*);
  void* argument;
  supervision::Culprit creator;
};

// Many libraries block all signals around pthread_create(), and Linux runs no handler for a blocked fatal signal.
void UnblockFatalSignals() {
  sigset_t fatal;
  sigemptyset(&fatal);
  for (const int number : supervision::kFatalSignals) sigaddset(&fatal, number);
  pthread_sigmask(SIG_UNBLOCK, &fatal, nullptr);
}

[[gnu::noinline]] void GiveThreadASignalStack() {
  static const pthread_key_t key = [] {
    pthread_key_t created = 0;
    pthread_key_create(&created, [](void* stack) { delete static_cast<SignalStack*>(stack); });
    return created;
  }();
  auto* const stack = new (std::nothrow) SignalStack;
  if (pthread_setspecific(key, stack) != 0) delete stack;
}

// This frame must need no cleanup. pthread_exit() and pthread_cancel() unwind it with the system's unwinder, which cannot
// run the cleanups of an executable that has its own copy of libgcc.
void* RunThread(void* pointer) {
  const ThreadStart start = *static_cast<ThreadStart*>(pointer);
  delete static_cast<ThreadStart*>(pointer);
  GiveThreadASignalStack();
  UnblockFatalSignals();
  supervision::SetThreadOwner(start.creator);
  return start.run(start.argument);
}

int CreateThread(pthread_t* thread, const pthread_attr_t* attributes, void* (*run)(void*), void* argument) {
  static auto* const original =
      reinterpret_cast<decltype(&pthread_create)>(dlsym(RTLD_NEXT, "pthread_create"));
  if (!is_installed.load()) return original(thread, attributes, run, argument);
  auto* const start = new (std::nothrow) ThreadStart{run, argument, supervision::FindCulprit()};
  if (start == nullptr) return EAGAIN;
  const int error = original(thread, attributes, &RunThread, start);
  if (error != 0) delete start;
  return error;
}

}  // namespace
}  // namespace keyway::hooks

void keyway::InstallThreadHook() {
  if (hooks::is_installed.exchange(true)) return;
  [[maybe_unused]] static const auto* const main_stack = new hooks::SignalStack;
  hooks::UnblockFatalSignals();
}

// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name)
extern "C" [[gnu::visibility("default")]] int pthread_create(pthread_t* thread,
                                                             const pthread_attr_t* attributes,
                                                             void* (*run)(void*), void* argument) noexcept {
  return keyway::hooks::CreateThread(thread, attributes, run, argument);
}

#endif
