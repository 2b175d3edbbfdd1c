// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <signal.h>
#include <sys/types.h>

#include <string>
#include <vector>

namespace keyway::ctl {

// Starts a user's command as etcdctl does: without standard input, and with the limits that this process started with. This process
// keeps those limits afterwards. `maybe_mask`: the signals that the command blocks. Each NAME=VALUE of `variables` is set for the
// command alone, which is safe while other threads run. Returns an error text.
std::string Spawn(const std::vector<std::string>& words, const sigset_t* maybe_mask, pid_t* child,
                  const std::vector<std::string>& variables = {});

}  // namespace keyway::ctl
