// SPDX-License-Identifier: Apache-2.0
//
// The commands `quota set`, `quota list` and `quota remove`.
#pragma once

#include <string>

#include "command.h"
#include "context.h"

namespace keyway::ctl {

void AddQuotaCommands(Command* root, const Context* context);

// Prints a warning that ends with `advice` if the prefix of a quota or limit looks like a pattern.
void WarnAboutWildcard(const std::string& prefix, const char* advice);

}  // namespace keyway::ctl
