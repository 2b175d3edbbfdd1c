// SPDX-License-Identifier: Apache-2.0
//
// The data directory of the new cluster's first member. The other members get their data from it.
#pragma once

#include <string>

#include "migrate/cluster.h"
#include "offline/restore.h"

namespace keyway::ctl::migrate {

// Returns whether the member's store is empty. It fails if an earlier copy was interrupted.
absl::StatusOr<bool> NeedsInitialCopy(const RestoreFlags& place);
// Refuses to copy an encrypted source into a directory in clear text, unless --allow-clear-text is given.
absl::Status CheckCopyStaysEncrypted(Cluster* source, const RestoreFlags& place);
// Restores a snapshot of the source into the empty store, marked as a copy. It forks, so no other thread may exist.
absl::Status MakeInitialCopy(Cluster* source, const RestoreFlags& place);

}  // namespace keyway::ctl::migrate
