// SPDX-License-Identifier: Apache-2.0
//
// `cluster init`, and the commands that maintain its directory. Only rotate-ca and replace-host contact the members.
#pragma once

#include <string>
#include <vector>

#include "cli/command.h"
#include "cli/context.h"

namespace keyway::ctl {

void AddSetupCommands(Command* cluster, const Context* context);

// Adds a command that changes the directory, with its flag --dir. `directory` must outlive it.
Command* AddDirectoryCommand(Command* cluster, const char* usage, const char* help, std::string* directory,
                             const Command::Run& run);
Command* AddSiteFlags(Command* command, std::string* primary_site,
                      std::vector<std::string>* leader_priorities);

void AddClusterInitCommand(Command* cluster);
void AddReplaceHostCommand(Command* cluster, const Context* context);
void AddRotateCaCommand(Command* cluster, const Context* context);

}  // namespace keyway::ctl
