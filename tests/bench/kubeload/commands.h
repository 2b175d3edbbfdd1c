// SPDX-License-Identifier: Apache-2.0
//
// The driver's commands, which arrive as lines on the standard input, or as signals.
#pragma once

#include <cstdint>

namespace keyway::kubeload {

enum class Command : uint8_t {
  kNone,
  kRestart,  // "restart" restarts all API servers.
  kCompact,  // "compact" allows the periodic compactions, which --history-bytes holds back.
  kStop,     // "stop" ends the traffic, and abandons unfinished cache checks.
  kFinish,   // SIGUSR1 ends the traffic as if the duration were over.
  kAbort,    // SIGTERM fails the run.
};

// Waits for the first line or the end of the input, and then installs the signal handlers.
void AwaitFirstLine();
// Returns the next command without waiting. Exits with status 2 after an unknown one.
Command TakeCommand();

}  // namespace keyway::kubeload
