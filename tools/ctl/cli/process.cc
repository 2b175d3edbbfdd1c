// SPDX-License-Identifier: Apache-2.0
#include "cli/process.h"

#include <cstring>

#include "keyway/spawn.hpp"
#include "process/runtime.h"

namespace keyway::ctl {

std::string Spawn(const std::vector<std::string>& words, const sigset_t* maybe_mask, pid_t* child,
                  const std::vector<std::string>& variables) {
  SpawnOptions options = {.variables = variables, .input = SpawnOptions::kNullDevice};
  if (maybe_mask != nullptr) options.blocked_signals = *maybe_mask;
  options.default_signals = process::ListUnusedSignals();
  process::RestoreInheritedLimits();
  const int error = SpawnProcess(words, options, child);
  return error == 0 ? "" : "exec: \"" + words[0] + "\": " + std::strerror(error);
}

}  // namespace keyway::ctl
