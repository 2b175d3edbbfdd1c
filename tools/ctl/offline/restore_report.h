// SPDX-License-Identifier: Apache-2.0
//
// The output of snapshot restore and import.
#pragma once

#include "backup/read/backup_search.h"
#include "cli/context.h"
#include "host/common/protocol.h"
#include "offline/restore.h"

namespace keyway::ctl {

void ReportRestore(const Context& context, const RestoreFlags& flags, const PrefixCopy* maybe_copy,
                   const FoundBackup& found, const protocol::Restored& restored);

// Prints what a restore would create.
void ReportDryRun(const Context& context, const RestoreFlags& flags, const PrefixCopy* maybe_copy,
                  FoundBackup* found);

}  // namespace keyway::ctl
