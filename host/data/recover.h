// SPDX-License-Identifier: Apache-2.0
//
// keywayd's side of `keywayctl member recover`: a member begins a new cluster alone, with what it has (host/offline).
//
// An intact store is changed by the engine's own atomic writes. A damaged store is copied and replaced by a DirectorySwap.
// The old one stays as DIR.recovered, or as DIR/removed-N if it cannot leave DIR. The engine's own merging, and each snapshot,
// would otherwise meet the damaged block or page again.
#pragma once

#include <functional>

#include "host/data/data_plugins.h"
#include "host/offline/offline.h"

namespace keyway {

absl::Status RecoverMember(const OfflineWork& work, const protocol::Recover& request);

// Recovers a copy of the member's files in `places` for an export, and calls `read` while the result is open.
absl::Status RecoverCopy(const OfflineWork& work, const std::vector<PluginDirectory>& places,
                         const std::function<absl::Status(const core::CoreDeps&, const core::RecoveryPlan&)>& read);

}  // namespace keyway
