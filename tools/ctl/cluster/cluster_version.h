// SPDX-License-Identifier: Apache-2.0
//
// The commands `cluster version` and `cluster finalize`, and the note that `doctor` prints during an upgrade.
#pragma once

#include <string>

#include "cli/command.h"
#include "cli/context.h"
#include "client/client.h"
#include "diagnose/survey.h"

namespace keyway::ctl {

void AddClusterCommands(Command* root, const Context* context);

// Returns an exit code like Client::Call().
int ReadClusterVersion(Client* client, uint64_t* version);

// Returns a line about an upgrade that is not finalized, or an empty string if there is none.
std::string DescribePendingUpgrade(const Context& context, const Survey& survey);

}  // namespace keyway::ctl
