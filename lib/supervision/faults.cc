// SPDX-License-Identifier: Apache-2.0
#include "supervision/faults.h"

#include <sys/prctl.h>
#include <ucontext.h>
#include <unistd.h>

#include <atomic>
#include <csetjmp>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <exception>
#include <new>
#include <utility>

#include "keyway/process.hpp"

namespace keyway::supervision {
namespace {

FaultReporter fault_reporter;
std::atomic<pid_t> supervised_process{0};
std::array<struct sigaction, NSIG> previous_actions;
std::terminate_handler previous_terminate = nullptr;

[[gnu::tls_model("initial-exec")]] constinit thread_local bool is_reporting = false;
[[gnu::tls_model("initial-exec")]] constinit thread_local sigjmp_buf* maybe_search_escape = nullptr;

// Returns whether the caller reports its fault. Only the first fault of the process is reported, and other threads wait here
// for its end.
bool BeginReport() {
  static std::atomic<bool> has_begun{false};
  if (std::exchange(is_reporting, true)) return false;  // The report itself has failed.
  while (has_begun.exchange(true)) pause();
  return true;
}

// The reporter may unwind the stack, which crashes again if the plugin has overwritten it.
Culprit SearchCulprit() {
  if (is_reporting) return {};
  sigjmp_buf escape;
  if (sigsetjmp(escape, 1) != 0) {
    maybe_search_escape = nullptr;
    return FindCulprit();
  }
  maybe_search_escape = &escape;
  const Culprit culprit = fault_reporter.find_culprit();
  maybe_search_escape = nullptr;
  return culprit;
}

// An access near the stack pointer fails only beyond the end of the stack.
bool IsStackOverflow(const siginfo_t& info, [[maybe_unused]] const ucontext_t& context) {
  constexpr uintptr_t kNearBytes = 64 << 10;
#if defined(__x86_64__)
  const auto top = static_cast<uintptr_t>(context.uc_mcontext.gregs[REG_RSP]);
#elif defined(__aarch64__)
  const uintptr_t top = context.uc_mcontext.sp;
#else
  const uintptr_t top = UINTPTR_MAX / 2;
#endif
  const auto address = reinterpret_cast<uintptr_t>(info.si_addr);
  return info.si_signo == SIGSEGV && info.si_code > 0 && address + kNearBytes - top < 2 * kNearBytes;
}

// Returns whether an instruction has caused the signal, and will cause it again when the handler returns.
bool RepeatsAfterReturn(const siginfo_t& info) {
  const int number = info.si_signo;
  if (info.si_code <= 0) return false;
  return number == SIGSEGV || number == SIGILL || number == SIGFPE ||
         (number == SIGBUS && info.si_code != BUS_MCEERR_AO);
}

void HandleFatalSignal(int number, siginfo_t* info, void* context) {
  if (maybe_search_escape != nullptr) siglongjmp(*maybe_search_escape, 1);
  // A signal from another process, such as a service manager's SIGABRT, arrives on an arbitrary thread.
  const bool is_of_this_thread = info->si_code > 0 || (info->si_code == SI_TKILL && info->si_pid == getpid());
  const Culprit culprit = is_of_this_thread ? SearchCulprit() : Culprit();
  const bool has_reporter = culprit.plugin != nullptr || fault_reporter.maybe_report_host_crash != nullptr;
  if (is_of_this_thread && has_reporter && BeginReport()) {
    Line what;
    if (IsStackOverflow(*info, *static_cast<ucontext_t*>(context))) what << "overflowed the stack and ";
    what << "crashed with SIG" << sigabbrev_np(number);
    if (culprit.plugin == nullptr) {
      fault_reporter.maybe_report_host_crash(what.text());
    } else {
      fault_reporter.report({.culprit = culprit, .rule = "no-crash", .what = what.text()});
    }
  }
  ForwardSignal(previous_actions[static_cast<size_t>(number)], number, info, context);
}

[[noreturn]] void HandleTerminate() {
  Line what;
  what << "ended in std::terminate: ";
  Culprit culprit = SearchCulprit();
  try {
    if (const std::exception_ptr exception = std::current_exception()) std::rethrow_exception(exception);
    what << "no exception";
  } catch (const std::bad_alloc&) {
    culprit = {};
  } catch (const std::exception& caught) {
    what << caught.what();
  } catch (...) {
    what << "something that is not a std::exception";
  }
  if (culprit.plugin != nullptr)
    ExitForFault({.culprit = culprit, .rule = "no-exception", .what = what.text()});
  previous_terminate();
  std::abort();
}

void CheckExit(const Line& what) {
  // A plugin's child process may exit.
  if (supervised_process.load() != getpid()) return;
  const Culprit culprit = SearchCulprit();
  if (culprit.plugin != nullptr) ExitForFault({.culprit = culprit, .rule = "no-crash", .what = what.text()});
}

}  // namespace

Line DescribeFault(const Fault& fault) {
  const Culprit& culprit = fault.culprit;
  Line line;
  line << "plugin " << culprit.plugin->id << " broke the contract: ";
  if (culprit.is_own_thread) {
    std::array<char, 17> name{};
    prctl(PR_GET_NAME, name.data());
    line << "its thread \"" << name.data() << "\", started in " << culprit.function->name << ",";
  } else {
    line << culprit.function->name;
  }
  line << " " << fault.what.substr(0, 700) << " (rule " << fault.rule << ")";
  if (*culprit.plugin->version != '\0') line << "; plugin version " << culprit.plugin->version;
  return line;
}

void InstallFaultHandlers(const FaultReporter& reporter) {
  if (AreFaultHandlersInstalled()) return;
  fault_reporter = reporter;
  supervised_process.store(getpid());
  for (const int number : kFatalSignals) {
    struct sigaction action = {};
    action.sa_sigaction = &HandleFatalSignal;
    action.sa_flags = SA_SIGINFO | SA_NODEFER | SA_ONSTACK;
    sigaction(number, &action, &previous_actions[static_cast<size_t>(number)]);
  }
  previous_terminate = std::set_terminate(&HandleTerminate);
}

bool AreFaultHandlersInstalled() { return supervised_process.load() != 0; }

void ExitForFault(const Fault& fault) {
  if (BeginReport()) fault_reporter.report(fault);
  fault_reporter.exit(fault);
  std::abort();
}

void WatchExits() {
  if (!AreFaultHandlersInstalled()) return;
  const auto check_exit = [](int status, void* /*argument*/) {
    CheckExit(Line() << "called exit(" << static_cast<size_t>(status & 0xff) << ")");
  };
  on_exit(check_exit, nullptr);
  std::at_quick_exit([] { CheckExit(Line() << "called quick_exit()"); });
}

void ForwardSignal(const struct sigaction& previous, int number, siginfo_t* info, void* context) {
  if ((previous.sa_flags & SA_SIGINFO) != 0 && previous.sa_sigaction != nullptr) {
    previous.sa_sigaction(number, info, context);
    return;
  }
  sigaction(number, &previous, nullptr);
  if (previous.sa_handler != SIG_DFL && previous.sa_handler != SIG_IGN) {
    raise(number);
    return;
  }
  // Process 1 of a container ignores raise(). Only a repeated fault of the processor ends it with a core file.
  if (getpid() != 1 || !RepeatsAfterReturn(*info)) EndBySignal(number);
}

}  // namespace keyway::supervision
