// SPDX-License-Identifier: Apache-2.0
//
// keywayd's side of a restore, an import and an adoption. host/common/protocol.h has the dialog.
#pragma once

#include "host/data/data_plugins.h"

namespace keyway {

struct RestoreOptions {
  bool replaces_data = false;
  bool keeps_token = false;  // The saved token is the one that the restore uses.
  const protocol::Adopt* maybe_adoption = nullptr;
};

// Builds a new store and log beside the old ones, and swaps them.
absl::Status RestoreBackup(OfflineWork work, const RestoreOptions& options);

// Moves the store and the log into subdirectories that the member ignores.
absl::Status SetDataAside(const OfflineWork& work);

}  // namespace keyway
