// SPDX-License-Identifier: Apache-2.0
#include "commands.h"

#include <poll.h>
#include <unistd.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <string>

namespace keyway::kubeload {
namespace {

volatile std::sig_atomic_t is_abort_requested = 0, is_finish_requested = 0;

// Reads without a buffer, so that poll() sees every unread line. The line is empty at the end of the input.
std::string ReadLine() {
  std::string line;
  for (char byte = 0; read(STDIN_FILENO, &byte, 1) == 1 && byte != '\n';) line.push_back(byte);
  return line;
}

}  // namespace

void AwaitFirstLine() {
  ReadLine();
  signal(SIGTERM, [](int) { is_abort_requested = 1; });
  signal(SIGUSR1, [](int) { is_finish_requested = 1; });
}

Command TakeCommand() {
  if (is_abort_requested != 0) return Command::kAbort;
  if (is_finish_requested != 0) {
    is_finish_requested = 0;
    return Command::kFinish;
  }
  pollfd input{STDIN_FILENO, POLLIN, 0};
  const std::string line = poll(&input, 1, 0) == 1 ? ReadLine() : "";
  if (line.empty()) return Command::kNone;
  if (line == "restart") return Command::kRestart;
  if (line == "compact") return Command::kCompact;
  if (line == "stop") return Command::kStop;
  fprintf(stderr, "unknown command '%s': use restart, compact or stop\n", line.c_str());
  exit(2);
}

}  // namespace keyway::kubeload
