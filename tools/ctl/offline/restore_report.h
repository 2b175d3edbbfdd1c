// SPDX-License-Identifier: Apache-2.0
//
// The output of snapshot restore and import.
#pragma once

#include "backup/read/backup_search.h"
#include "cli/context.h"
#include "offline/keywayd.h"
#include "offline/restore.h"

namespace keyway::ctl {

// `said` has the new cluster's ID and voters.
void ReportRestore(const Context& context, const RestoreFlags& flags, const PrefixCopy* maybe_copy,
                   const FoundBackup& found, Keywayd::Said said);

// Prints what a restore would create.
void ReportDryRun(const Context& context, const RestoreFlags& flags, const PrefixCopy* maybe_copy,
                  FoundBackup* found);

}  // namespace keyway::ctl
