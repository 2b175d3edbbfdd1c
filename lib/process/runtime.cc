// SPDX-License-Identifier: Apache-2.0
#include "process/runtime.h"

#include <fcntl.h>
#include <gnu/libc-version.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <ucontext.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstddef>
#include <cstring>

namespace keyway::process {
namespace {

constexpr size_t kStackBytesMin = size_t{8} << 20;
// Linux may refuse to map a larger stack for each thread.
constexpr size_t kThreadStackBytesMax = size_t{64} << 20;

rlimit inherited_descriptor_limit = {};
rlimit inherited_stack_limit = {};

void IgnoreUnusedSignals() {
  const sigset_t unused = ListUnusedSignals();
  for (int number = 1; number < NSIG; ++number) {
    struct sigaction action = {};
    // A preloaded profiler may have installed a handler.
    if (sigismember(&unused, number) == 1 && ::sigaction(number, nullptr, &action) == 0 &&
        action.sa_handler == SIG_DFL) {
      std::signal(number, SIG_IGN);
    }
  }
}

// Raises the soft limit towards `wanted`, and returns the previous limits.
rlimit RaiseSoftLimit(decltype(RLIMIT_STACK) resource, rlim_t wanted) {
  rlimit before = {};
  ::getrlimit(resource, &before);
  const rlimit raised = {.rlim_cur = std::min(wanted, before.rlim_max), .rlim_max = before.rlim_max};
  if (raised.rlim_cur > before.rlim_cur) ::setrlimit(resource, &raised);
  return before;
}

// The C library derives the size from `ulimit -s`.
void BoundThreadStacks() {
  pthread_attr_t attributes;
  if (::pthread_getattr_default_np(&attributes) != 0) return;
  size_t bytes = 0;
  ::pthread_attr_getstacksize(&attributes, &bytes);
  ::pthread_attr_setstacksize(&attributes, std::clamp(bytes, kStackBytesMin, kThreadStackBytesMax));
  ::pthread_setattr_default_np(&attributes);
  ::pthread_attr_destroy(&attributes);
}

// Since 2.34, the C library starts threads with clone3(), and uses clone() only after ENOSYS. Older container runtimes, such as
// Docker before 20.10.10, answer every call that they do not know with EPERM. A further filter changes that error number. The call
// stays refused.
void ReportRefusedClone3AsMissing() {
  if (::strverscmp(::gnu_get_libc_version(), "2.34") < 0 || ::prctl(PR_GET_SECCOMP) != SECCOMP_MODE_FILTER)
    return;
  if (::syscall(SYS_clone3, nullptr, 0) >= 0 || errno != EPERM) return;
  std::array<sock_filter, 4> steps = {{
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_clone3, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  }};
  const sock_fprog filter = {.len = steps.size(), .filter = steps.data()};
  if (::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0) ::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter);
}

// The hard limit bounds the stack of the main thread, but not a mapping that the thread uses as its stack. Another thread would
// not do, because the main thread has the name of the process, and adopts its orphans.
int RunOnMappedStack(const std::function<int()>& body) {
  static const std::function<int()>* running_body = nullptr;
  static int result = 0;
  ucontext_t caller = {};
  ucontext_t callee = {};
  void* const stack =
      ::mmap(nullptr, kStackBytesMin, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
  if (stack == MAP_FAILED || ::getcontext(&callee) != 0) return body();
  ::mprotect(stack, static_cast<size_t>(::getpagesize()), PROT_NONE);  // An overflow must fault.
  callee.uc_stack = {.ss_sp = stack, .ss_flags = 0, .ss_size = kStackBytesMin};
  callee.uc_link = &caller;
  running_body = &body;
  ::makecontext(&callee, [] { result = (*running_body)(); }, 0);
  ::swapcontext(&caller, &callee);
  running_body = nullptr;
  return result;
}

}  // namespace

int RunProgram(const std::function<int()>& body) {
  IgnoreUnusedSignals();
  inherited_descriptor_limit = RaiseSoftLimit(RLIMIT_NOFILE, RLIM_INFINITY);
  inherited_stack_limit = RaiseSoftLimit(RLIMIT_STACK, kStackBytesMin);
  BoundThreadStacks();
  ReportRefusedClone3AsMissing();
  return inherited_stack_limit.rlim_max < kStackBytesMin ? RunOnMappedStack(body) : body();
}

sigset_t ListUnusedSignals() {
  sigset_t signals;
  sigemptyset(&signals);
  for (const int number :
       {SIGPIPE, SIGUSR1, SIGUSR2, SIGALRM, SIGXCPU, SIGXFSZ, SIGVTALRM, SIGPROF, SIGIO, SIGPWR}) {
    sigaddset(&signals, number);
  }
  for (int number = SIGRTMIN; number <= SIGRTMAX; ++number) sigaddset(&signals, number);
  return signals;
}

void RestoreInheritedLimits() {
  if (inherited_descriptor_limit.rlim_max == 0) return;  // RunProgram() has not changed them.
  ::setrlimit(RLIMIT_NOFILE, &inherited_descriptor_limit);
  ::setrlimit(RLIMIT_STACK, &inherited_stack_limit);
}

uint64_t ReadDescriptorLimit() {
  rlimit limit = {};
  ::getrlimit(RLIMIT_NOFILE, &limit);
  return limit.rlim_cur;
}

void MakeStandardStreamsBlocking() {
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    const int flags = ::fcntl(stream, F_GETFL);
    if (flags >= 0 && (flags & O_NONBLOCK) != 0) ::fcntl(stream, F_SETFL, flags & ~O_NONBLOCK);
  }
}

// Orphans become children of the main thread. __WNOTHREAD leaves the children of other threads to those threads.
void ReapOrphans() {
  if (::getpid() != 1) return;
  while (::waitpid(-1, nullptr, WNOHANG | __WNOTHREAD) > 0) continue;
}

}  // namespace keyway::process
