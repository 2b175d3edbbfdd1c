// SPDX-License-Identifier: Apache-2.0
#include "tools/daemon/signals.h"

#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <mutex>
#include <string>
#include <thread>

#include "host/system/last_words.h"
#include "kernel/base/check.h"

namespace keyway {
namespace {

sigset_t SetOf(std::initializer_list<int> signals) {
  sigset_t set;
  sigemptyset(&set);
  for (int signal : signals) sigaddset(&set, signal);
  return set;
}

// The next of them; sigwaitinfo() may end for no reason.
int WaitFor(const sigset_t& signals) {
  int signal = -1;
  while (signal < 0) signal = sigwaitinfo(&signals, nullptr);
  return signal;
}

std::string NameOf(int signal) {
  const char* name = sigabbrev_np(signal);
  return name == nullptr ? std::to_string(signal) : std::string("SIG") + name;
}

void Wait(Logger* logger, int limit_s, const std::function<void()>& on_terminate,
          const std::function<void()>& maybe_on_reload) {
  const sigset_t signals = SetOf({SIGTERM, SIGINT, SIGHUP});
  bool is_ending = false;
  for (;;) {
    const int signal = WaitFor(signals);
    if (signal == SIGHUP) {
      if (maybe_on_reload != nullptr && !is_ending) {
        maybe_on_reload();
      } else {
        Log(logger, KW_LOG_WARN, "signal_ignored",
            {{"signal", "SIGHUP"}, {"hint", "the configuration is not reloaded during a shutdown or offline work"}});
      }
      continue;
    }
    if (!is_ending) EndWithin(limit_s);  // First: who reads the log may be what hangs.
    Log(logger, KW_LOG_INFO, "signal_received", {{"signal", NameOf(signal)}});
    if (is_ending) _exit(1);
    is_ending = true;
    on_terminate();
  }
}

// It is the time at which the last guard ends the process.
std::atomic<std::chrono::steady_clock::time_point> deadline = std::chrono::steady_clock::time_point::max();

bool IsDeadlineOver() { return std::chrono::steady_clock::now() >= deadline.load(); }

}  // namespace

void WatchSignals(Logger* logger, int limit_s, std::function<void()> on_terminate,
                  std::function<void()> maybe_on_reload) {
  std::thread([=] {
    pthread_setname_np(pthread_self(), "signals");
    Wait(logger, limit_s, on_terminate, maybe_on_reload);
  }).detach();
}

void StartLastGuard(std::function<void()> tell) {
  std::thread([tell = std::move(tell)] {
    pthread_setname_np(pthread_self(), "last-guard");
    const sigset_t clock = SetOf({SIGALRM});
    // Another process may send the signal too, and a parent may have left its own alarm running.
    while (WaitFor(clock) != SIGALRM || !IsDeadlineOver()) continue;
    MarkReportingThread();
    struct sigaction end = {};
    end.sa_handler = [](int) { _exit(1); };
    KW_CHECK(sigaction(SIGALRM, &end, nullptr) == 0);
    KW_CHECK(pthread_sigmask(SIG_UNBLOCK, &clock, nullptr) == 0);
    alarm(1);
    tell();
    _exit(1);
  }).detach();
}

void EndWithin(int limit_s) {
  static std::mutex mutex;
  const std::lock_guard lock(mutex);
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(limit_s);
  if (end >= deadline.load()) return;
  deadline = end;
  alarm(static_cast<unsigned>(limit_s));
}

}  // namespace keyway
