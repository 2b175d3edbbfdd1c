// SPDX-License-Identifier: Apache-2.0
//
// Moves other threads of this process into a network namespace. setns() moves only its caller, but gRPC opens the
// sockets of a Python test on threads of its own, which outlive the test. tests/harness/network.py loads this library.
#define _GNU_SOURCE
#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

static volatile sig_atomic_t target_descriptor = -1;

static void EnterTarget(int number) {
  (void)number;
  const int saved_errno = errno;
  syscall(SYS_setns, target_descriptor, CLONE_NEWNET);
  errno = saved_errno;
}

// Asks `thread` to enter the namespace of `descriptor`, and returns at once. The caller must check the result in /proc.
void RequestMove(int thread, int descriptor) {
  const struct sigaction action = {.sa_handler = EnterTarget, .sa_flags = SA_RESTART};
  target_descriptor = descriptor;
  sigaction(SIGRTMAX, &action, NULL);
  syscall(SYS_tgkill, getpid(), thread, SIGRTMAX);
}
