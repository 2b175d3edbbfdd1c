// SPDX-License-Identifier: Apache-2.0
#include "keyway/spawn.hpp"

#include <gtest/gtest.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include <cerrno>
#include <string>
#include <vector>

namespace keyway {
namespace {

// Returns the standard output of the command.
std::string CaptureOutput(const std::vector<std::string>& words, SpawnOptions options) {
  options.output = ::memfd_create("output", MFD_CLOEXEC);
  pid_t child = 0;
  EXPECT_EQ(SpawnProcess(words, options, &child), 0);
  EXPECT_EQ(::waitpid(child, nullptr, 0), child);
  std::string text(1 << 20, '\0');
  text.resize(static_cast<size_t>(::pread(options.output, text.data(), text.size(), 0)));
  ::close(options.output);
  return text;
}

TEST(Spawn, PassesWordsWithoutAShell) {
  EXPECT_EQ(CaptureOutput({"printf", "[%s]", "a b", "", "$HOME;'"}, {}), "[a b][][$HOME;']");
  EXPECT_EQ(
      CaptureOutput({"renamed", "-c", "echo $0; cat"}, {.program = "sh", .input = SpawnOptions::kNullDevice}),
      "renamed\n");
}

TEST(Spawn, VariablesReplaceInheritedOnes) {
  const std::string inherited = "\n" + CaptureOutput({"env"}, {.variables = {"PATH=x"}});
  EXPECT_EQ(inherited.find("\nPATH=x\n"), inherited.rfind("\nPATH="));
  EXPECT_NE(inherited.find("\nPATH=x\n"), std::string::npos);
  EXPECT_EQ(CaptureOutput({"env"}, {.variables = {"A=b=c"}, .inherits_environment = false}), "A=b=c\n");
}

TEST(Spawn, ResetsSignalsOnlyOnRequest) {
  const auto previous = ::signal(SIGUSR1, SIG_IGN);
  const std::vector<std::string> words = {"sh", "-c", "kill -USR1 $$; echo survived"};
  EXPECT_EQ(CaptureOutput(words, {}), "survived\n");
  SpawnOptions options = {.blocked_signals = MakeEmptySignalSet()};
  sigfillset(&options.default_signals.emplace());
  EXPECT_EQ(CaptureOutput(words, options), "");
  ::signal(SIGUSR1, previous);
}

TEST(Spawn, ChildCanLeadAProcessGroup) {
  pid_t child = 0;
  ASSERT_EQ(SpawnProcess({"true"}, {.leads_process_group = true}, &child), 0);
  EXPECT_EQ(::getpgid(child), child);
  ::waitpid(child, nullptr, 0);
}

TEST(Spawn, ReportsAMissingProgram) {
  pid_t child = 0;
  EXPECT_EQ(SpawnProcess({"/nonexistent/program"}, {}, &child), ENOENT);
}

}  // namespace
}  // namespace keyway
