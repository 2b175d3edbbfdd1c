// SPDX-License-Identifier: Apache-2.0
//
// The parts of the snapshot commands that concern encryption at rest.
#pragma once

#include <string>

#include "command.h"
#include "context.h"

namespace keyway::ctl {

// Adds `snapshot decrypt`. `s3_endpoint` is the flag of the command `snapshot`.
void AddDecryptCommand(Command* snapshot, const std::string* s3_endpoint);

// Prints a warning if the cluster encrypts its data at rest, because a backup was just saved in clear text.
void WarnOfClearBackup(const Context& context);

}  // namespace keyway::ctl
