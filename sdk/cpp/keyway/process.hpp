// SPDX-License-Identifier: Apache-2.0
//
// Repairs the state that a program inherits from its parent. It is for hosts and tools: a plugin must not change the process.
#pragma once

#include <fcntl.h>
#include <pthread.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <initializer_list>

namespace keyway {

// Ends the process with the default action of the signal `number`. Linux drops that action for process 1 of a container, which
// therefore exits with the status that a shell would report. It may run in a signal handler.
[[noreturn]] inline void EndBySignal(int number) {
  constexpr int kShellStatusBase = 128;
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, number);
  std::signal(number, SIG_DFL);
  ::pthread_sigmask(SIG_UNBLOCK, &signals, nullptr);
  std::raise(number);
  ::_exit(kShellStatusBase + number);
}

namespace detail {

// Otherwise the first files that the program opens would get these descriptors, and its output would overwrite them.
inline void ReserveStandardStreams() {
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    if (::fcntl(stream, F_GETFD) >= 0 || errno != EBADF) continue;
    // open() returns the lowest free descriptor. A chroot may lack /dev/null, and O_PATH allows neither reads nor writes.
    if (::open("/dev/null", O_RDWR) != stream && ::open("/", O_PATH) != stream) ::_exit(1);
  }
}

// Returns whether the signal keeps an inherited SIG_IGN, which nohup and shells set on purpose.
inline bool KeepsInheritedIgnore(int number) {
  return number == SIGHUP || number == SIGINT || number == SIGTSTP || number == SIGTTIN || number == SIGTTOU;
}

}  // namespace detail

// Call it first in main(), before any file is opened and any thread starts.
//
// - Descriptors 0 to 2 are open afterwards.
// - Signals that the parent ignored get their default action again, as in a Go program. An ignored SIGCHLD, for example, would
//   discard the exit status of every child.
// - The signals that stop a program are unblocked, and also work in process 1 of a container.
//
// `awaited_signals` are blocked instead, for a program that receives them with sigwait().
inline void PrepareProcess(std::initializer_list<int> awaited_signals = {}) {
  detail::ReserveStandardStreams();
  const auto is_ignored = [](int number) {
    struct sigaction action = {};
    return ::sigaction(number, nullptr, &action) == 0 && action.sa_handler == SIG_IGN;
  };
  for (int number = 1; number < NSIG; ++number) {
    if (is_ignored(number) && !detail::KeepsInheritedIgnore(number)) std::signal(number, SIG_DFL);
  }
  sigset_t blocked;
  ::pthread_sigmask(SIG_SETMASK, nullptr, &blocked);
  for (const int number : {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGABRT}) {
    if (::getpid() == 1 && !is_ignored(number)) std::signal(number, &EndBySignal);
    sigdelset(&blocked, number);
  }
  for (const int number : {SIGCHLD, SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGTRAP, SIGSYS})
    sigdelset(&blocked, number);
  for (const int number : awaited_signals) sigaddset(&blocked, number);
  ::pthread_sigmask(SIG_SETMASK, &blocked, nullptr);
}

}  // namespace keyway
