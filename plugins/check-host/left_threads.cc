// SPDX-License-Identifier: Apache-2.0
#include "left_threads.h"

#include <dlfcn.h>
#include <execinfo.h>
#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <map>
#include <mutex>
#include <thread>

#include "layout/disk_files.h"

namespace keyway::check {
namespace {

constexpr std::chrono::milliseconds kAnswerMax{500};

std::set<pid_t> Threads() {
  std::set<pid_t> threads;
  for (const auto& task : layout::ListEntries("/proc/self/task")) threads.insert(std::stoi(task.filename()));
  return threads;
}

const void* LibraryOf(const void* address) {
  Dl_info info;
  return dladdr(address, &info) == 0 ? nullptr : info.dli_fbase;
}

// A thread tells its own stack, in the handler of a signal.
std::atomic<pid_t> asked{0};
std::atomic<int> depth{0};  // 0: no answer yet.
void* addresses[64];

void OnProbeSignal(int, siginfo_t*, void*) {
  const int error = errno;
  pid_t self = gettid();
  if (asked.compare_exchange_strong(self, 0)) depth.store(backtrace(addresses, 64));
  errno = error;
}

// Whether the thread has a call of the library on its stack.
bool IsWithin(pid_t thread, const void* library) {
  const int number = SIGRTMAX - 3;
  depth.store(0);
  asked.store(thread);
  const auto until = std::chrono::steady_clock::now() + kAnswerMax;
  // One that was joined may still be listed for a moment; then it ends instead of answering.
  for (bool is_there = tgkill(getpid(), thread, number) == 0; is_there && depth.load() == 0;) {
    std::this_thread::sleep_for(std::chrono::microseconds(100));
    is_there = tgkill(getpid(), thread, 0) == 0 && std::chrono::steady_clock::now() < until &&
               !SleepsWithSignalsBlocked(thread);
  }
  pid_t expected = thread;
  // Late, it must not write any more; but if it has begun, its answer is waited for.
  if (!asked.compare_exchange_strong(expected, 0)) {
    while (depth.load() == 0 && tgkill(getpid(), thread, 0) == 0) std::this_thread::yield();
  }
  for (int i = 0; i < depth.load(); ++i) {
    if (LibraryOf(addresses[i]) == library) return true;
  }
  return false;
}

std::mutex mutex;                      // Guards what a look at the threads needs, and:
std::map<const void*, int> instances;  // How many of each library run.

}  // namespace

bool SleepsWithSignalsBlocked(pid_t thread) {
  std::ifstream status("/proc/self/task/" + std::to_string(thread) + "/status");
  bool is_sleeping = false;
  for (std::string line; std::getline(status, line);) {
    if (line.starts_with("State:\tS")) is_sleeping = true;
    // OnProbeSignal() runs with its own signal blocked, so a neighbor of that signal stands for all of them.
    if (line.starts_with("SigBlk:")) {
      const uint64_t blocked = std::strtoull(line.c_str() + line.find(':') + 1, nullptr, 16);
      return is_sleeping && ((blocked >> (SIGRTMAX - 3)) & 1) != 0;
    }
  }
  return false;
}

void LeftThreads::Begin(const void* code) {
  const std::lock_guard lock(mutex);
  ++instances[LibraryOf(code)];
  before_ = Threads();
}

std::string LeftThreads::Find(const void* code) const {
  const std::lock_guard lock(mutex);
  const void* const library = LibraryOf(code);
  if (--instances[library] != 0) return "";  // Its threads look the same.
  if (library == nullptr || library == LibraryOf(reinterpret_cast<const void*>(&OnProbeSignal))) return "";
  void* address;
  // The first call loads libgcc_s. A system with glibc alone lacks it, and no thread could report its stack there.
  if (backtrace(&address, 1) == 0) return "";
  struct sigaction action = {};
  action.sa_sigaction = &OnProbeSignal;
  action.sa_flags = SA_SIGINFO | SA_RESTART;
  sigaction(SIGRTMAX - 3, &action, nullptr);
  for (const pid_t thread : Threads()) {
    if (thread == gettid() || before_.contains(thread) || !IsWithin(thread, library)) continue;
    std::string name;
    std::getline(std::ifstream("/proc/self/task/" + std::to_string(thread) + "/comm"), name);
    return name.empty() ? std::to_string(thread) : name;
  }
  return "";
}

}  // namespace keyway::check
