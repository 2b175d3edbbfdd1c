// SPDX-License-Identifier: Apache-2.0
#include "subprocess.h"

#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "keyway/spawn.hpp"
#include "layout/disk_files.h"
#include "layout/programs.h"
#include "process/scratch_file.h"

namespace keyway::etcd_flags {
namespace {

std::string ReadAndClose(int fd) {
  std::string text;
  if (fd < 0) return text;
  char buffer[4096];
  ssize_t count = 0;
  while ((count = pread(fd, buffer, sizeof buffer, static_cast<off_t>(text.size()))) > 0) {
    text.append(buffer, static_cast<size_t>(count));
  }
  close(fd);
  return text;
}

}  // namespace

std::string SiblingPath(const std::string& program) { return layout::FindProgram(program); }

std::vector<std::string> CurrentEnvironment() {
  std::vector<std::string> environment;
  for (char** line = environ; *line != nullptr; ++line) environment.emplace_back(*line);
  return environment;
}

ProgramResult RunSibling(const std::string& program, std::vector<std::string> arguments,
                         std::vector<std::string> environment, const std::string& input) {
  const std::string path = SiblingPath(program);
  arguments.insert(arguments.begin(), program);
  const int output = process::CreateScratchFile("output"), errors = process::CreateScratchFile("errors");
  const int input_file = process::CreateScratchFile("input");
  const bool has_input = layout::WriteAll(input_file, input) && lseek(input_file, 0, SEEK_SET) == 0;
  int failure = output < 0 || errors < 0 || !has_input ? errno : 0;
  fchmod(input_file, 0600);  // keywayd checks a file that the owner of the data can read as that user.
  pid_t pid = 0;
  if (failure == 0) {
    const SpawnOptions options = {.program = path,
                                  .variables = std::move(environment),
                                  .inherits_environment = false,
                                  .input = input_file,
                                  .output = output,
                                  .errors = errors};
    failure = SpawnProcess(arguments, options, &pid);
  }
  close(input_file);
  int status = 0;
  while (failure == 0 && waitpid(pid, &status, 0) < 0) failure = errno == EINTR ? 0 : errno;
  ProgramResult result = {-1, ReadAndClose(output), ReadAndClose(errors)};
  if (failure != 0) {
    result.errors = "cannot run " + path + ": " + std::strerror(failure);
  } else if (WIFEXITED(status)) {
    result.exit_code = WEXITSTATUS(status);
  } else {
    result.errors += path + " was killed by signal " + std::to_string(WTERMSIG(status));
  }
  return result;
}

}  // namespace keyway::etcd_flags
