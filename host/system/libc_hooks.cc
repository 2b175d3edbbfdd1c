// SPDX-License-Identifier: Apache-2.0
#include "host/system/libc_hooks.h"

#include <dlfcn.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <new>

#include "host/system/plugin_libraries.h"
#include "supervision/faults.h"

#if defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
#define KW_HAS_SANITIZER
#endif
#endif
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__) || defined(KW_HAS_SANITIZER)

void keyway::InstallLibcHooks() {}

#else

namespace keyway::hooks {
namespace {

std::atomic<bool> are_installed{false};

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

template <typename Function>
Function* FindOriginal(const char* name) {
  return reinterpret_cast<Function*>(dlsym(RTLD_NEXT, name));
}

int SetSignalMask(int how, const sigset_t* signals, sigset_t* previous) {
  static auto* const original = FindOriginal<int(int, const sigset_t*, sigset_t*)>("pthread_sigmask");
  if (signals == nullptr || how == SIG_UNBLOCK || !are_installed.load())
    return original(how, signals, previous);
  sigset_t blocked = *signals;
  for (const int number : supervision::kFatalSignals) sigdelset(&blocked, number);
  return original(how, &blocked, previous);
}

void UnblockFatalSignals() {
  sigset_t fatal;
  sigemptyset(&fatal);
  for (const int number : supervision::kFatalSignals) sigaddset(&fatal, number);
  SetSignalMask(SIG_UNBLOCK, &fatal, nullptr);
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
      FindOriginal<int(pthread_t*, const pthread_attr_t*, void* (*)(void*), void*)>("pthread_create");
  if (!are_installed.load()) return original(thread, attributes, run, argument);
  CopyLibrariesBeingLoaded();
  auto* const start = new (std::nothrow) ThreadStart{run, argument, supervision::FindCulprit()};
  if (start == nullptr) return EAGAIN;
  const int error = original(thread, attributes, &RunThread, start);
  if (error != 0) delete start;
  return error;
}

[[noreturn]] void ExitWithHandlers(const char* name, int status) {
  supervision::CheckExit(name, status);
  FindOriginal<void(int)>(name)(status);
  __builtin_unreachable();
}

[[noreturn]] void ExitAtOnce(const char* name, int status) {
  supervision::CheckExit(name, status);
  while (true) syscall(SYS_exit_group, status);
}

}  // namespace
}  // namespace keyway::hooks

void keyway::InstallLibcHooks() {
  if (hooks::are_installed.exchange(true)) return;
  [[maybe_unused]] static const auto* const main_stack = new hooks::SignalStack;
  hooks::UnblockFatalSignals();
  // Functions such as err() call the C library's own exit().
  on_exit([](int status, void* /*argument*/) { supervision::CheckExit("exit", status); }, nullptr);
}

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name, bugprone-reserved-identifier)
#pragma GCC visibility push(default)
extern "C" {

int pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*run)(void*),
                   void* argument) noexcept {
  return keyway::hooks::CreateThread(thread, attributes, run, argument);
}
int pthread_sigmask(int how, const sigset_t* signals, sigset_t* previous) noexcept {
  return keyway::hooks::SetSignalMask(how, signals, previous);
}
int sigprocmask(int how, const sigset_t* signals, sigset_t* previous) noexcept {
  const int error = keyway::hooks::SetSignalMask(how, signals, previous);
  if (error != 0) errno = error;
  return error == 0 ? 0 : -1;
}
void exit(int status) noexcept { keyway::hooks::ExitWithHandlers("exit", status); }
void quick_exit(int status) noexcept { keyway::hooks::ExitWithHandlers("quick_exit", status); }
void _exit(int status) { keyway::hooks::ExitAtOnce("_exit", status); }
void _Exit(int status) noexcept { keyway::hooks::ExitAtOnce("_Exit", status); }

}  // extern "C"
#pragma GCC visibility pop
// NOLINTEND(readability-inconsistent-declaration-parameter-name, bugprone-reserved-identifier)

#endif
