// SPDX-License-Identifier: Apache-2.0
//
// The script reports progress on standard error, and ends with one JSON object on standard output. That object has either
// "error", or "changed" and "files". Any further fields become a part of the command's JSON result.
#include "plugin/packaging_script.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <format>

#include "absl/status/statusor.h"
#include "cli/context.h"
#include "host/common/installation.h"
#include "keyway/spawn.hpp"
#include "layout/programs.h"
#include "output/output.h"
#include "output/result.h"
#include "process/runtime.h"

namespace keyway::ctl {
namespace {

constexpr int kPythonNotStarted = 127;

struct ScriptOutcome {
  int wait_status = 0;
  std::string output;
};

// The script must not continue to write files after keywayctl has been killed, and posix_spawn() cannot arrange that.
absl::StatusOr<ScriptOutcome> RunUntilParentEnds(const std::vector<std::string>& words) {
  const std::vector<char*> argument_list = MakeArgumentList(words);
  std::array<int, 2> ends = {};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) return absl::UnavailableError(std::strerror(errno));
  process::RestoreInheritedLimits();
  const pid_t child = ::fork();
  if (child == 0) {
    ::prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (::dup2(ends[1], STDOUT_FILENO) >= 0) ::execvp(argument_list[0], argument_list.data());
    ::_exit(kPythonNotStarted);
  }
  const int fork_error = errno;
  ::close(ends[1]);
  ScriptOutcome outcome;
  std::array<char, 4096> buffer = {};
  for (ssize_t count = 0; (count = ::read(ends[0], buffer.data(), buffer.size())) != 0;) {
    if (count < 0 && errno != EINTR) break;
    if (count > 0) outcome.output.append(buffer.data(), static_cast<size_t>(count));
  }
  ::close(ends[0]);
  if (child < 0) return absl::UnavailableError(std::strerror(fork_error));
  while (::waitpid(child, &outcome.wait_status, 0) < 0 && errno == EINTR) continue;
  return outcome;
}

int ReportScriptOutcome(const std::string& command, const ScriptOutcome& outcome) {
  const int status = outcome.wait_status;
  if (WIFEXITED(status) && WEXITSTATUS(status) == kPythonNotStarted) {
    return Fail(kError, std::format("cannot run python3. `{}` needs Python 3.11 or later: install the "
                                    "package python3",
                                    command));
  }
  Json report = Json::parse(outcome.output, nullptr, false);
  if (report.contains("error")) return Fail(kError, report["error"].get<std::string>());
  if (status != 0 || !report.contains("changed")) {
    return Fail(kError, WIFSIGNALED(status)
                            ? std::format("`{}` was ended by signal {}", command, WTERMSIG(status))
                            : std::format("`{}` failed: the reason is above", command));
  }
  RecordChange(report["changed"].get<bool>());
  report.erase("changed");
  AddToResult(report);
  for (const Json& file : report["files"]) PrintLine(file.get<std::string>());
  if (report.contains("sha256")) PrintLine("sha256: " + report["sha256"].get<std::string>());
  return kOk;
}

}  // namespace

int RunPackagingScript(const std::string& command, const std::vector<std::string>& arguments) {
  const std::string script = FindInstallationRoot() + "/share/keyway/dist/main.py";
  if (::access(script.c_str(), R_OK) != 0) {
    const std::string reason = std::strerror(errno);
    return Fail(kError, std::format("{}: {}. `{}` needs this script: {}", script, reason, command,
                                    layout::AdviseInstalling("keyway-ctl")));
  }
  std::vector<std::string> words = {"python3", "-B", script, command};
  words.insert(words.end(), arguments.begin(), arguments.end());
  const absl::StatusOr<ScriptOutcome> outcome = RunUntilParentEnds(words);
  if (!outcome.ok()) return Fail(kError, "cannot run python3: " + MessageOf(outcome.status()));
  return ReportScriptOutcome(command, *outcome);
}

}  // namespace keyway::ctl
