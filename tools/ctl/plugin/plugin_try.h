// SPDX-License-Identifier: Apache-2.0
#pragma once

#include "cli/command.h"
#include "cli/context.h"

namespace keyway::ctl {

void AddPluginTryCommands(Command* plugin, const Context* context);  // plugin test, plugin bench

}  // namespace keyway::ctl
