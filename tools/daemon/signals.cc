// SPDX-License-Identifier: Apache-2.0
#include "tools/daemon/signals.h"

#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include <string>
#include <thread>

#include "host/system/last_words.h"
#include "kernel/base/check.h"
#include "supervision/faults.h"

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

}  // namespace

void BlockSignals() {
  // SIGALRM is the last guard's clock.
  const sigset_t signals = SetOf({SIGTERM, SIGINT, SIGHUP, SIGALRM});
  KW_CHECK(pthread_sigmask(SIG_BLOCK, &signals, nullptr) == 0);
  // A closed connection or log pipe is an error of its write, not the end of the node.
  struct sigaction ignore = {};
  ignore.sa_handler = SIG_IGN;
  KW_CHECK(sigaction(SIGPIPE, &ignore, nullptr) == 0);
}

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
    WaitFor(clock);
    supervision::AllowExit();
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
  const auto limit = static_cast<unsigned>(limit_s);
  const unsigned left = alarm(limit);
  if (left != 0 && left < limit) alarm(left);
}

}  // namespace keyway
