// SPDX-License-Identifier: Apache-2.0
#include "signal_masks.h"

#include <dlfcn.h>
#include <link.h>
#include <pthread.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <span>
#include <thread>

namespace keyway::validator {
namespace masks {
namespace {

const std::string* maybe_plugin_file = nullptr;
std::atomic<int> blocking_thread_count{0};
std::atomic<bool> blocks_repeatedly{false};

}  // namespace
}  // namespace masks

void WatchSignalMasks(const std::string& file) { masks::maybe_plugin_file = new std::string(file); }

bool HasBlockedFatalSignals() {
  // A thread that is still running may be about to unblock them.
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(1);
  while (masks::blocking_thread_count != 0) {
    if (std::chrono::steady_clock::now() > deadline) return true;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  return masks::blocks_repeatedly;
}

}  // namespace keyway::validator

#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)

namespace keyway::validator::masks {
namespace {

// SIGABRT is missing, because abort() unblocks it.
constexpr std::array kCrashSignals = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGTRAP};
constexpr int kBriefBlocksMax = 2;

constinit thread_local bool is_blocking = false;
constinit thread_local bool is_block_counted =
    false;  // The plugin's own code began it, and has started no thread since.
constinit thread_local int brief_block_count = 0;

bool ContainsCrashSignal(const sigset_t& signals) {
  return std::ranges::any_of(kCrashSignals, [&](int number) { return sigismember(&signals, number) == 1; });
}

// dladdr() would wait forever in a thread that a library's constructor joins.
bool IsInPlugin(void* code) {
  const auto has_code = [](dl_phdr_info* library, size_t /*size*/, void* address) -> int {
    const uintptr_t offset = reinterpret_cast<uintptr_t>(address) - library->dlpi_addr;
    return library->dlpi_name == *maybe_plugin_file &&
           std::ranges::any_of(std::span(library->dlpi_phdr, library->dlpi_phnum), [&](const auto& segment) {
             return segment.p_type == PT_LOAD && offset - segment.p_vaddr < segment.p_memsz;
           });
  };
  return maybe_plugin_file != nullptr && dl_iterate_phdr(has_code, code) != 0;
}

int SetRealMask(int how, const sigset_t* signals, sigset_t* previous) {
  static auto* const real = reinterpret_cast<decltype(&pthread_sigmask)>(dlsym(RTLD_NEXT, "pthread_sigmask"));
  return real(how, signals, previous);
}

int SetMask(int how, const sigset_t* signals, sigset_t* previous, void* caller) {
  sigset_t before;
  sigset_t after;
  SetRealMask(SIG_BLOCK, nullptr, &before);
  const int error = SetRealMask(how, signals, previous);
  SetRealMask(SIG_BLOCK, nullptr, &after);
  if (!is_blocking && !ContainsCrashSignal(before) && ContainsCrashSignal(after)) {
    is_blocking = true;
    is_block_counted = IsInPlugin(caller);
    ++blocking_thread_count;
  } else if (is_blocking && !ContainsCrashSignal(after)) {
    is_blocking = false;
    if (is_block_counted && ++brief_block_count > kBriefBlocksMax) blocks_repeatedly = true;
    --blocking_thread_count;
  }
  return error;
}

// The new thread starts with the mask that it would have in keywayd.
int CreateThread(pthread_t* thread, const pthread_attr_t* attributes, void* (*run)(void*), void* argument) {
  static auto* const real = reinterpret_cast<decltype(&pthread_create)>(dlsym(RTLD_NEXT, "pthread_create"));
  sigset_t crash_signals;
  sigset_t previous;
  sigemptyset(&crash_signals);
  for (const int number : kCrashSignals) sigaddset(&crash_signals, number);
  SetRealMask(SIG_UNBLOCK, &crash_signals, &previous);
  const int error = real(thread, attributes, run, argument);
  SetRealMask(SIG_SETMASK, &previous, nullptr);
  is_block_counted = false;
  return error;
}

}  // namespace
}  // namespace keyway::validator::masks

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name)
#pragma GCC visibility push(default)
extern "C" {

int pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*run)(void*),
                   void* argument) noexcept {
  return keyway::validator::masks::CreateThread(thread, attributes, run, argument);
}

int pthread_sigmask(int how, const sigset_t* signals, sigset_t* previous) noexcept {
  return keyway::validator::masks::SetMask(how, signals, previous, __builtin_return_address(0));
}

int sigprocmask(int how, const sigset_t* signals, sigset_t* previous) noexcept {
  const int error = keyway::validator::masks::SetMask(how, signals, previous, __builtin_return_address(0));
  if (error != 0) errno = error;
  return error == 0 ? 0 : -1;
}

}  // extern "C"
#pragma GCC visibility pop
// NOLINTEND(readability-inconsistent-declaration-parameter-name)

#endif
