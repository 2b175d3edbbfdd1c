// SPDX-License-Identifier: Apache-2.0
#pragma once

#include "cli/command.h"

namespace keyway::ctl {

void AddPluginPackageCommand(Command* plugin);

}  // namespace keyway::ctl
