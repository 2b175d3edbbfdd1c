// SPDX-License-Identifier: Apache-2.0
//
// The commands for the loss of the primary site or of a majority, and for their return.
#pragma once

#include "cli/command.h"
#include "cli/context.h"

namespace keyway::ctl {

void AddSiteFailoverCommand(Command* site, const Context* context);
void AddClusterRecoverCommand(Command* cluster, const Context* context);
void AddSiteRejoinCommand(Command* site, const Context* context);
void AddSiteCatchUpCommand(Command* site, const Context* context);

}  // namespace keyway::ctl
