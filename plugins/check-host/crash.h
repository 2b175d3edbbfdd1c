// SPDX-License-Identifier: Apache-2.0
//
// check-host's signal handlers. They stay for the rest of the process, and repeated calls do nothing.
#pragma once

namespace keyway::check {

// Turns the use of a sealed copy (poison.h) into a verdict. Other signals go on to the previous handlers.
void InstallSealHandler();
// Also installs the fault handlers of lib/supervision, for a host that has none.
void InstallCrashHandlers();

}  // namespace keyway::check
