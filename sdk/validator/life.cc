// SPDX-License-Identifier: Apache-2.0
//
// What every plugin promises, whatever it provides: its life.
#include <signal.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <clocale>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>

#include "host.h"
#include "keyway/error.hpp"
#include "keyway/inner_service.hpp"
#include "subject.h"

namespace keyway::validator {
namespace {

class Plugin : public ::testing::Test {
 protected:
  int32_t Create() { return Provider(nullptr).create(host_.get(), nullptr, 0, &plugin_, &error_); }

  TestHost host_;
  kw_plugin* plugin_ = nullptr;
  kw_error error_ = NoError();
};

// What belongs to the whole process, and so to no plugin.
using ProcessState = std::map<std::string, std::string>;
ProcessState StateNow() {
  const mode_t mask = ::umask(0);
  ::umask(mask);
  char octal[8];
  std::snprintf(octal, sizeof octal, "%03o", mask);
  ProcessState state = {{"the umask", octal},
                        {"the working directory", std::filesystem::current_path()},
                        {"the locale", std::setlocale(LC_ALL, nullptr)}};
  sigset_t blocked;
  ::pthread_sigmask(SIG_SETMASK, nullptr, &blocked);
  for (int signal = 1; signal < NSIG; ++signal) {
    if (signal == SIGBUS || signal == SIGSEGV) continue;  // See HandedOn.
    struct sigaction action;
    if (::sigaction(signal, nullptr, &action) != 0) continue;
    const auto handler = reinterpret_cast<uintptr_t>(action.sa_handler);
    state["the action for signal " + std::to_string(signal)] =
        (handler == 0   ? "the default"
         : handler == 1 ? "ignored"
                        : "a handler " + std::to_string(handler)) +
        std::string(::sigismember(&blocked, signal) == 1 ? ", blocked" : "");
  }
  for (int resource = 0; resource < RLIM_NLIMITS; ++resource) {
    rlimit limit = {};
    ::getrlimit(resource, &limit);
    state["limit " + std::to_string(resource) + " of setrlimit()"] =
        std::to_string(limit.rlim_cur) + " of " + std::to_string(limit.rlim_max);
  }
  for (char** each = ::environ; *each != nullptr; ++each) {
    const std::string variable = *each;
    state["the variable " + variable.substr(0, variable.find('='))] = variable.substr(variable.find('=') + 1);
  }
  return state;
}
// Who maps a file has to hear of a page that the disk does not give. He may handle these two, and hands on to the host what
// did not come of a call of his own.
class HandedOn {
 public:
  HandedOn() {
    struct sigaction action = {};
    action.sa_flags = SA_SIGINFO;
    action.sa_sigaction = [](int signal, siginfo_t*, void*) { last_ = signal; };
    for (const int signal : {SIGBUS, SIGSEGV}) ::sigaction(signal, &action, nullptr);
  }
  static void Check() {
    for (const int signal : {SIGBUS, SIGSEGV}) {
      last_ = 0;
      ::raise(signal);
      EXPECT_EQ(last_, signal) << "a " << ::strsignal(signal)
                               << " raised outside the plugin does not reach the host's handler";
    }
  }

 private:
  static inline volatile sig_atomic_t last_ = 0;
};
// The first difference; empty if there is none.
std::string Change(ProcessState before, ProcessState now) {
  for (const auto& [name, value] : now) before.try_emplace(name, "unset");
  for (const auto& [name, value] : before) {
    const std::string& is_now = now.try_emplace(name, "unset").first->second;
    if (is_now != value) return name + ": was " + value + ", is " + is_now;
  }
  return "";
}
// What this process has written to its standard streams, but for the host's log.
std::string Output() {
  std::fflush(nullptr);
  std::ifstream said(work + "/said");
  std::string all;
  for (std::string line; std::getline(said, line);) {
    if (!line.starts_with("log: ")) all += line + "\n";
  }
  return all;
}

PROMISE(Plugin, CanBeDestroyedWithoutAStart, "destroy: may be called after stop() or without start()") {
  ASSERT_EQ(Create(), KW_OK) << error_.text;
  plugin_->destroy(plugin_);
}

PROMISE(Plugin, StartsAndStopsAgainAndAgain, "start, stop, destroy: nothing is leaked") {
  for (int i = 0; i < 3; ++i) {
    ASSERT_EQ(Create(), KW_OK) << error_.text;
    ASSERT_EQ(plugin_->start(plugin_, &error_), KW_OK) << error_.text;
    EXPECT_EQ(plugin_->get(plugin_, "org.example.unknown/1"), nullptr) << "get: NULL if unknown";
    for (const char* const* id = Provider(nullptr).provides; *id != nullptr; ++id) {
      // An instance of a wrapper gives only the interface that it wraps, which is the first one here.
      if (IsWrapper(Provider(nullptr)) && id != Provider(nullptr).provides) break;
      EXPECT_NE(plugin_->get(plugin_, *id), nullptr)
          << "get() returns NULL, but the descriptor lists " << *id;
    }
    plugin_->stop(plugin_);
    plugin_->destroy(plugin_);
  }
}

PROMISE(Plugin, LeavesTheProcessAsItIs,
        "a plugin must not change signals, working directory, environment, locale, umask or limits, or use "
        "the standard streams") {
  const HandedOn handed_on;
  const ProcessState before = StateNow();
  const std::string said = Output();
  ASSERT_EQ(Create(), KW_OK) << error_.text;
  ASSERT_EQ(plugin_->start(plugin_, &error_), KW_OK) << error_.text;
  const std::string change = Change(before, StateNow());
  handed_on.Check();
  plugin_->stop(plugin_);
  plugin_->destroy(plugin_);

  if (!change.empty()) FAIL() << "start() changed " << change;
  const std::string late_change = Change(before, StateNow());
  if (!late_change.empty()) FAIL() << "stop() changed " << late_change;
  const std::string written = Output().substr(said.size());
  if (!written.empty()) FAIL() << "the plugin wrote to stdout or stderr: " << written << "use " KW_LOG;
}

}  // namespace
}  // namespace keyway::validator
