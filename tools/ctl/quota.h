// SPDX-License-Identifier: Apache-2.0
//
// The commands `quota set`, `quota list` and `quota remove`.
#pragma once

#include "command.h"
#include "context.h"

namespace keyway::ctl {

void AddQuotaCommands(Command* root, const Context* context);

}  // namespace keyway::ctl
