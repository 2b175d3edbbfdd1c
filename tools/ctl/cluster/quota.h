// SPDX-License-Identifier: Apache-2.0
//
// The commands `quota set`, `quota list` and `quota remove`.
#pragma once

#include <optional>
#include <string>

#include "cli/command.h"
#include "cli/context.h"
#include "etcd/quotas.pb.h"

namespace keyway::ctl {

void AddQuotaCommands(Command* root, const Context* context);

// Returns the quotas without their children. It returns nothing, and reports no error, if the caller is not root, there
// is no leader, or the server has no quotas.
std::optional<keywaypb::ListQuotasResponse> ReadQuotaRules(const Context& context);

// Prints a warning that ends with `advice` if the prefix of a quota or limit looks like a pattern.
void WarnAboutWildcard(const std::string& prefix, const char* advice);
// Returns whether to go on. A prefix that looks like a pattern gets the same warning, and needs a confirmation.
bool ConfirmLiteralWildcard(const std::string& prefix, const char* advice, bool is_confirmed);

}  // namespace keyway::ctl
