// SPDX-License-Identifier: Apache-2.0
#pragma once

#include "command.h"

namespace keyway::ctl {

// Adds init, add-host, add-client, renew, revoke and rotate-ca. They work on local files and contact no member.
void AddSetupCommands(Command* cluster);

}  // namespace keyway::ctl
