// SPDX-License-Identifier: Apache-2.0
//
// The handlers of fatal signals and of std::terminate, and the line that names the plugin at fault. keywayd installs
// them. check-host does so only under another host, such as the validator.
#pragma once

#include <algorithm>
#include <array>
#include <charconv>
#include <csignal>
#include <cstddef>
#include <string_view>

#include "supervision/call_stack.h"

namespace keyway::supervision {

// A line of text that needs no heap. Text beyond its capacity is dropped.
class Line {
 public:
  Line& operator<<(std::string_view part) {
    used_ += part.copy(text_.data() + used_, text_.size() - used_);
    return *this;
  }
  Line& operator<<(size_t number) {
    std::array<char, 24> digits{};
    const char* const end = std::to_chars(digits.data(), digits.data() + digits.size(), number).ptr;
    return *this << std::string_view(digits.data(), end);
  }
  [[nodiscard]] std::string_view text() const { return {text_.data(), used_}; }

 private:
  std::array<char, 1024> text_{};
  size_t used_ = 0;
};

struct Fault {
  Culprit culprit;
  const char* rule = "";  // A name from sdk/RULES.md.
  std::string_view what;  // It completes a sentence that starts with the function's name.
};

// Returns a line such as "plugin x broke the contract: kv-store.get crashed with SIGSEGV (rule no-crash); plugin
// version 1.2.0". It must run on the faulty thread if that is the plugin's own.
Line DescribeFault(const Fault& fault);

// These functions may run in a signal handler.
struct FaultReporter {
  Culprit (*find_culprit)() = &FindCulprit;
  void (*report)(const Fault& fault) = nullptr;
  void (*maybe_report_host_crash)(std::string_view what) = nullptr;  // No plugin is at fault.
  void (*exit)(const Fault& fault) = nullptr;                        // It does not return.
};

// SIGABRT comes from abort(), which ends a failed assert(), a Rust panic and the C library's own checks.
inline constexpr std::array kFatalSignals = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT, SIGTRAP, SIGSYS};

// Installs the handlers for the rest of the process. Further calls do nothing. After the report, a signal goes to its
// previous handler, so that a core file or a sanitizer's report follows. std::terminate goes to its previous handler if
// no plugin is at fault, or if memory has run out.
void InstallFaultHandlers(const FaultReporter& reporter);
bool AreFaultHandlersInstalled();

// Reports the fault and exits. If several threads fail, only the first one is reported.
[[noreturn]] void ExitForFault(const Fault& fault);
// Does the same when a plugin calls exit() or quick_exit(), if the fault handlers are installed. Exit handlers run in reverse
// order, so call it again after a plugin may have registered static destructors, which must not run beside its threads.
void WatchExits();

// Continues a signal with the action that preceded the caller's handler. The default action ends the process, also as process 1
// of a container.
void ForwardSignal(const struct sigaction& previous, int number, siginfo_t* info, void* context);

}  // namespace keyway::supervision
